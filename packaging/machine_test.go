package packaging_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/wait"
)

// Patterns of what make test-system has built.
const (
	dist    = "../.test/dist/"
	deb     = "dominion_*_" + runtime.GOARCH + ".deb"
	tarball = "dominion-*-linux-" + runtime.GOARCH + ".tar.gz"
)

// setUpServer makes an overlord of a machine that has the package.
const setUpServer = "sudo apt install ./" + deb + "\nsudo dominion setup overlord"

func rpm() string {
	return "dominion-*." + map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH] + ".rpm"
}

func built(t *testing.T, pattern string) string {
	t.Helper()
	files, _ := filepath.Glob(dist + pattern)
	if len(files) != 1 {
		t.Fatalf("%s matches %q; make test-system builds it", dist+pattern, files)
	}
	return files[0]
}

// typed gives a shell its commands as a terminal would. They must end with a status and say the texts.
func typed(t *testing.T, shell *exec.Cmd, commands string, status int, texts ...string) string {
	t.Helper()
	shell.Stdin = strings.NewReader("{\n" + commands + "\n} </dev/null\n")
	out, err := shell.CombinedOutput()
	if shell.ProcessState.ExitCode() != status {
		t.Fatalf("%s\n%v; want exit status %d\n%s", commands, err, status, out)
	}
	for _, text := range texts {
		if !strings.Contains(string(out), text) {
			t.Fatalf("%s\ndoes not say %q:\n%s", commands, text, out)
		}
	}
	return string(out)
}

// here runs commands on the test's own machine.
func here(t *testing.T, commands string, texts ...string) string {
	t.Helper()
	return typed(t, exec.CommandContext(t.Context(), "sh", "-e"), commands, 0, texts...)
}

// machine is a fresh system with an administrator who may use sudo.
type machine struct {
	*box.Box
	t *testing.T
}

// add boots a machine that has some packages in the administrator's folder.
func add(t *testing.T, n *box.Network, name string, packages ...string) machine {
	t.Helper()
	m := machine{n.Add(name), t}
	m.Do("sh", "-ec", "useradd -d /srv admin; chown admin /srv; echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin")
	for _, p := range packages {
		m.Copy(built(t, p), filepath.Base(built(t, p)))
	}
	return m
}

func (m machine) exits(status int, commands string, texts ...string) string {
	m.t.Helper()
	ctx, stop := context.WithTimeout(m.t.Context(), 3*wait.Patience)
	defer stop()
	shell := m.Command(ctx, "setpriv", "--reuid=admin", "--regid=admin", "--clear-groups", "--reset-env", "env", "-C", "/srv", "bash", "-e")
	shell.WaitDelay = wait.Patience
	return typed(m.t, shell, commands, status, texts...)
}

func (m machine) run(commands string, texts ...string) string {
	m.t.Helper()
	return m.exits(0, commands, texts...)
}

// await repeats a command until it succeeds.
func (m machine) await(command string) {
	m.t.Helper()
	m.run("until " + command + "; do sleep 0.2; done")
}

var installLine = regexp.MustCompile(`\(?printf .* sh\b`)

// line returns the install line that a command prints.
func (m machine) line(command string, texts ...string) string {
	m.t.Helper()
	return installLine.FindString(m.run(command, append(texts, "| curl")...))
}

// fingerprint changes when setup changes a file or restarts a service.
func (m machine) fingerprint() string {
	m.t.Helper()
	return m.run("find /etc/dominion /etc/systemd/system /usr/local/bin -printf '%p %i %C@\\n'; systemctl show -p InvocationID dominion-overlord dominion-minion")
}
