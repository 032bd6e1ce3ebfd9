//go:build system

package contracttest

import (
	"context"
	_ "embed"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

//go:embed functions.sh
var sharedFunctions string

// setUpFleet installs an overlord and the agent m1, with the units that users get.
const setUpFleet = `
	mv /srv/dominion /usr/local/bin/
	dominion setup overlord --name boss --address 127.0.0.1 >/srv/setup
	echo 'modules_push: true' >/etc/dominion/minion.yaml
	grep -oE '[0-9a-f]{64}' /srv/setup | head -1 |
		dominion setup minion --overlord 127.0.0.1 --pin "$(dominion pin)" --token-file -`

// A machine is a fresh Debian 12 without a way to other hosts. It runs sshd, an overlord and its agent.
type machine struct {
	box   *box.Box
	table table
}

func startMachine(t *testing.T, rows table) machine {
	t.Helper()
	binary := os.Getenv("DOMINION_CONTRACT_PROGRAM")
	if binary == "" {
		binary = program.Today(t)
	}

	network := box.NewNetwork(t, "bookworm",
		"acl", "attr", "bindfs", "btrfs-progs", "createrepo-c", "cron", "dnf", "libnss-extrausers", "nginx",
		"openssh-server", "postgresql", "procps", "rpm", "unattended-upgrades", "zypper")
	// The rows that need these services start them.
	network.Disabled = []string{"cron.service", "nginx.service", "postgresql.service", "unattended-upgrades.service"}
	m := machine{box: network.Add("m1"), table: rows}
	m.box.Copy(binary, "dominion")
	m.box.Do("mkdir", "/opt/row")
	m.mustRun(t, "the fleet's setup", setUpFleet)
	m.mustRun(t, "prepare", rows.prepare)
	return m
}

// An output is what a script has printed, with its exit status.
type output struct {
	stdout, stderr string
	status         int
}

func (o output) String() string { return o.stdout + o.stderr }

// run runs a script with arguments.
func (m machine) run(t *testing.T, script string, args ...string) output {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Patience)
	defer cancel()

	script = strings.Join([]string{sharedFunctions, "cd /opt/row", m.table.functions, script}, "\n")
	// A script among the arguments would match the rows' searches for processes.
	cmd := m.box.Command(ctx, append([]string{"bash", "-ec", `eval "$SCRIPT"`, "row"}, args...)...)
	cmd.Env = append(cmd.Env, "HOME=/root", "XDG_CACHE_HOME=/var/cache", "SCRIPT=unset SCRIPT\n"+script)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = 5 * time.Second // A background process may keep the pipes open.

	err := cmd.Run()
	if ctx.Err() != nil {
		t.Fatalf(wait.TimedOut+"a script hangs after %q", stdout.String()+stderr.String())
	}
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatalf("run a script, whose background processes must redirect their output: %v", err)
	}
	return output{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// mustRun runs a script that must succeed, and returns its standard output.
func (m machine) mustRun(t *testing.T, what, script string, args ...string) string {
	t.Helper()
	if strings.TrimSpace(script) == "" {
		return ""
	}

	out := m.run(t, `trap 'echo "failed: $BASH_COMMAND" >&2' ERR`+"\n"+script, args...)
	if out.status != 0 {
		t.Fatalf("%s exits with %d:\n%s", what, out.status, out)
	}
	return out.stdout
}
