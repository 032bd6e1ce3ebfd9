//go:build system && night

package systemtest_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/partner"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/venv"
)

func needPartners(t *testing.T) {
	t.Helper()
	if partner.Dir() == "" {
		t.Skip("SKIPPED: make night-partners installs its programs with micromamba")
	}
}

// readPartnerVersion returns the first two numbers of the version that micromamba has installed.
func readPartnerVersion(t *testing.T, name string) string {
	t.Helper()
	record := glob(t, filepath.Join(partner.Dir(), name, "conda-meta", name+"-[0-9]*.json"), 1)[0]
	version := regexp.MustCompile(`\d+\.\d+`).FindString(filepath.Base(record))
	t.Logf("figure: %s %s", name, version)
	return version
}

// Otherwise make night-partners could pass with Debian's programs.
func TestFleetHelpersStartTheNewestPartners(t *testing.T) {
	t.Parallel()
	needPartners(t)
	s := startSite(t, program.Today(t), 0)
	sh := s.ansible(s.root)

	got, want := pgtest.New(t).SQL("postgres", "SHOW server_version"), readPartnerVersion(t, "postgresql")
	if got != want {
		t.Errorf("PostgreSQL has version %s; want %s", got, want)
	}

	python := "Python " + readPartnerVersion(t, "python")
	venv.Create(t, s.dir)
	s.python(s.dir).run("-V").exits(0).prints(python)
	sh.run("-c", "python3 -V").exits(0).prints(python)
	sh.run("-c", ".venv/bin/python3 -V").exits(0).prints(python)

	sh.run("-c", "ansible-playbook --version").exits(0).prints("core " + readPartnerVersion(t, "ansible-core"))

	ssh := "OpenSSH_" + readPartnerVersion(t, "openssh")
	s.write("ssh_config", s.sshd()+" StrictHostKeyChecking accept-new\n")
	sh.run("-c", "ssh -v -F ssh_config 127.0.0.1 true 2>&1").exits(0).
		prints("Local version string SSH-2.0-"+ssh, "remote software version "+ssh)
}

// startKubernetes starts an API server without nodes in a network of its own, and returns a kubectl for it.
func (s *site) startKubernetes() func(args string) *command {
	enterLAN(s.t, s.write("hosts", "127.0.0.1 localhost\n"))
	s.shell("openssl genrsa -out accounts.key 2048; echo secret,admin,1,system:masters >tokens.csv")
	s.process("etcd", "etcd", "--data-dir=etcd-data")
	s.process("apiserver", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1",
		"--advertise-address="+hubAddress, "--cert-dir=certs", "--token-auth-file=tokens.csv",
		"--service-account-issuer=test", "--service-account-key-file=accounts.key",
		"--service-account-signing-key-file=accounts.key")

	admin := s.user("admin")
	admin.binary = filepath.Join(partner.Dir(), "bin/kubectl")
	kubectl := func(args string) *command {
		const login = "--server=https://127.0.0.1:6443 --certificate-authority=certs/apiserver.crt --token=secret "
		return admin.run(strings.Fields(login + args)...)
	}
	s.until("the API server is ready", func() bool { return kubectl("get --raw /readyz").out.String() == "ok" })
	return kubectl
}

func TestFleetKubernetesAcceptsTheManifestsAsRestricted(t *testing.T) {
	t.Parallel()
	needPartners(t)
	readPartnerVersion(t, "kubernetes-server")
	s := newSite(t, program.Today(t))
	kubectl := s.startKubernetes()
	kubectl("create namespace dc1").exits(0)
	kubectl("-n dc1 create serviceaccount default").exits(0)
	kubectl("label namespace dc1 pod-security.kubernetes.io/warn=restricted").exits(0)

	page, manifests := fileText(t, "../../../docs/start/container.md"), ""
	for _, block := range regexp.MustCompile("(?s)```yaml\n(apiVersion:.*?)```").FindAllStringSubmatch(page, -1) {
		manifests += "---\n" + block[1]
	}
	validate := func(text string) *command {
		s.write("manifests.yaml", text)
		return kubectl("-n dc1 create --dry-run=server --validate=strict --warnings-as-errors -f manifests.yaml")
	}

	// The server learns of the label a moment after it has stored it.
	s.until("a pod without seccomp is reported", func() bool {
		unconfined := strings.ReplaceAll(manifests, "RuntimeDefault", "Unconfined")
		return strings.Contains(validate(unconfined).err.String(), "would violate PodSecurity")
	})
	validate(strings.ReplaceAll(manifests, "livenessProbe", "lifeProbe")).exits(1).tells("unknown field")
	validate(manifests).exits(0).prints("statefulset.apps/dc1 created", "service/dc1 created", "pod/restore created")
}
