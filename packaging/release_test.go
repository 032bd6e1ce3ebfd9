//go:build system && night

package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
)

// repositoryURL leads to the first machine of a test's network.
const repositoryURL = "http://192.0.2.1:8000"

// createSigningKey makes a throw-away key, and returns the commands that prepare a shell for release.sh.
func createSigningKey(t *testing.T) string {
	t.Helper()
	_, noSyft := exec.LookPath("syft")
	if _, err := exec.LookPath("micromamba"); err != nil && noSyft != nil {
		t.Skip("SKIPPED: neither syft nor micromamba is installed")
	}

	home := t.TempDir()
	t.Cleanup(func() { typed(t, exec.Command("sh"), "gpgconf --homedir "+home+" --kill all", 0) })
	prepare := "cd ..; umask 077; export GNUPGHOME=" + home + " KEY=throw-away URL=" + repositoryURL + "\n"
	here(t, prepare+"chmod 700 $GNUPGHOME; gpg --batch --passphrase '' --quick-generate-key $KEY rsa3072 sign")
	return prepare
}

// lastPackage is the version of the last release's package.
const lastPackage = "0.7.0"

// packageRelease packs the last release's program with its own scripts and units, and returns the deb.
func packageRelease(t *testing.T) string {
	t.Helper()
	dir, programs := t.TempDir(), "bin/linux-"+runtime.GOARCH
	here(t, "cp -a "+program.LastReleaseSource(t)+"/. "+dir+"; cd "+dir+`
		rm -rf bin; mkdir -p `+programs+`; touch bin/THIRD-PARTY-LICENCES `+programs+`/provisiond
		for to in bin `+programs+`; do ln -s `+program.LastRelease(t)+` $to/dominion; done
		MACOS= PACKAGE_VERSION=`+lastPackage+` SOURCE_DATE_EPOCH=$(date +%s) \
			packaging/packages.sh dist `+runtime.GOARCH)
	return dir + "/dist/dominion_" + lastPackage + "_" + runtime.GOARCH + ".deb"
}

// changeFile replaces the first occurrence of a text in a file, until the returned function is called.
func changeFile(t *testing.T, path, from, to string) (restore func()) {
	t.Helper()
	old, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(old), from) {
		t.Fatalf("%s lacks %q: %v", path, from, err)
	}
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write(strings.Replace(string(old), from, to, 1))
	return func() { write(string(old)) }
}

// servedRelease is the folder of a release, and the network in which it is served.
type servedRelease struct {
	t       *testing.T
	dir     string
	network *box.Network
}

func serveRelease(t *testing.T) servedRelease {
	t.Helper()
	// The contract tests have the same system, so it is made only once.
	n := box.NewNetwork(t, "bookworm", "acl", "attr", "createrepo-c", "dnf", "openssh-server", "procps", "rpm", "zypper")
	web := add(t, n, "packages")
	r := servedRelease{t, web.Files + "/release", n}
	here(t, createSigningKey(t)+"packaging/release.sh .test/dist "+r.dir)
	web.run("sudo systemd-run --uid nobody python3 -m http.server -d /srv/release 8000")
	web.await("curl -fsI " + repositoryURL)
	return r
}

// addClient boots a machine that knows no repository.
func (r servedRelease) addClient(name string) machine {
	m := add(r.t, r.network, name)
	m.run("sudo rm /etc/apt/sources.list; sudo mkdir -p /etc/yum.repos.d")
	return m
}

func (r servedRelease) readCommands(manager string) string {
	return "umask 077; URL=" + repositoryURL + "\n" + blockWith(r.t, "docs/develop/release.md", manager+" install")
}

func (r servedRelease) findPackage(pattern string) string {
	return filepath.Join(r.dir, filepath.Base(built(r.t, pattern)))
}

func (r servedRelease) checkSumsAndSBOM() {
	here(r.t, "cd "+r.t.TempDir()+"; export GNUPGHOME=$PWD; ln -s "+r.dir+"/* .\n"+
		blockWith(r.t, "docs/develop/release.md", "gpgv")+`
		sha256sum -c SHA256SUMS; jq -r '.packages[].name' *-linux-*.spdx.json`, "Good signature",
		".deb: OK", ".rpm: OK", ".tar.gz: OK", ".whl: OK", ".spdx.json: OK", "\nstdlib\n", "\nmodernc.org/sqlite\n")
}

func (r servedRelease) installWithApt() machine {
	m, install := r.addClient("apt1"), r.readCommands("apt")
	restore := changeFile(r.t, r.dir+"/InRelease", "Dominion", "Somebody")
	m.exits(100, install, "BADSIG")
	restore()

	// This changes the mode of a member of the archive, which dpkg would accept.
	restore = changeFile(r.t, r.findPackage(deb), "644 ", "664 ")
	m.exits(100, install, "Hash Sum mismatch")
	restore()

	m.run("test ! -e /usr/bin/dominion\n" + install)
	return m
}

func (r servedRelease) installWithDnf() machine {
	m, install := r.addClient("dnf1"), r.readCommands("dnf")
	restore := changeFile(r.t, r.dir+"/repodata/repomd.xml", "<revision>", "<revision>1")
	m.exits(1, install, "Bad GPG signature")
	restore()

	restore = changeFile(r.t, r.findPackage(rpm()), "Dominion is installed", "Somebody is installed")
	m.exits(1, install, "checksum doesn't match")
	restore()

	m.run("test ! -e /usr/bin/dominion\n"+install+"sudo rpm -qi dominion", "RSA/SHA256")
	return m
}

// upgradeFleet starts an overlord and the agent old1 from the deb of the last release, and upgrades both.
// A job runs during the overlord's upgrade.
func (r servedRelease) upgradeFleet() machine {
	server, agent, released := r.addClient("dc1"), r.addClient("old1"), packageRelease(r.t)
	for _, m := range []machine{server, agent} {
		m.Copy(released, "released.deb")
		m.run("sudo apt install ./released.deb; dominion version", program.LastReleaseVersion(r.t))
	}
	server.run("sudo dominion setup overlord")
	agent.run(server.line("sudo dominion token create --install"))
	job := server.run("sudo dominion run old1 --async --timeout 1h --shell -- " +
		"'echo >>/run/ran; until [ -e /run/end ]; do sleep 0.2; done; wc -l /run/ran' 2>/dev/null")
	agent.await("test -e /run/ran")

	upgrade := func(m machine, unit string) {
		m.run(r.readCommands("apt"), "over ("+lastPackage+")")
		m.await("sudo test /usr/bin/dominion -ef /proc/$(systemctl show -P MainPID " + unit + ")/exe")
		server.await("sudo dominion ping old1")
	}
	upgrade(server, "dominion-overlord")
	agent.run("sudo touch /run/end")
	server.run("sudo dominion job watch "+job, "1 /run/ran")
	upgrade(agent, "dominion-minion")
	return server
}

func TestRepositoryInstallsAndUpgradesOnlyWhatWasSigned(t *testing.T) {
	t.Parallel()
	r := serveRelease(t)
	r.checkSumsAndSBOM()
	fresh := []machine{r.installWithApt(), r.installWithDnf()}
	server := r.upgradeFleet()

	for _, m := range fresh {
		m.run(server.line("sudo dominion token create --install"))
	}
	server.run("sudo dominion run apt1,dnf1,old1 --shell -- 'echo ran on $(hostname)'",
		"ran on apt1", "ran on dnf1", "ran on old1")
	server.run("sudo dominion audit verify --fleet")
}

func TestFailedReleaseLeavesNoFolder(t *testing.T) {
	t.Parallel()
	prepare, dir := createSigningKey(t), t.TempDir()
	here(t, "cd "+dir+"; echo built >a.deb; sha256sum a.deb >SHA256SUMS; echo changed >a.deb")
	for settings, want := range map[string]string{
		"": "a.deb: FAILED", "KEY=": "is missing", "KEY=unknown": "exactly one secret key", "URL=packages": "must begin",
	} {
		commands := prepare + settings + " packaging/release.sh " + dir + " " + dir + "/out"
		typed(t, exec.CommandContext(t.Context(), "sh"), commands, 1, want)
		if left, _ := filepath.Glob(dir + "/out*"); len(left) > 0 {
			t.Errorf("release.sh with %q left %q", settings, left)
		}
	}
}
