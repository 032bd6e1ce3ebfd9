//go:build system

package systemtest_test

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
	rt "dominion/internal/trust/roster/rostertest"
)

// startDaemonFleet returns a fleet whose machine m1 has many daemons installed, and none running.
func startDaemonFleet(t *testing.T) *debianFleet {
	network := box.NewNetwork(t, "bookworm", strings.Fields(`apache2 bind9 bind9-dnsutils chrony docker.io firewalld
		haproxy iproute2 keepalived libpam-systemd nftables nginx openssh-server postfix postgresql procps prometheus
		rsyslog ufw`)...)
	for _, name := range strings.Fields(`apache2 chrony containerd docker firewalld haproxy keepalived named nginx postfix
		postgresql prometheus rsyslog ssh ufw`) {
		network.Disabled = append(network.Disabled, name+".service")
	}
	network.Disabled = append(network.Disabled, "docker.socket")
	return startDebianFleet(t, network, 1)
}

// within returns the fleet for a subtest.
func (f *debianFleet) within(t *testing.T) *debianFleet {
	own := *f
	own.t = t
	return &own
}

// runScript runs a script on m1. Unlike inBox, it fails the subtest of the fleet.
func (f *debianFleet) runScript(script string) string {
	f.t.Helper()
	out, err := f.machines[0].Command(f.t.Context(), "env", "-C/", "sh", "-ec", script).CombinedOutput()
	if err != nil {
		f.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// awaitScript waits until a script succeeds on m1.
func (f *debianFleet) awaitScript(script string) {
	f.t.Helper()
	wait.Until(f.t, script, func() bool {
		return f.machines[0].Command(f.t.Context(), "env", "-C/", "sh", "-ec", script).Run() == nil
	})
}

// daemonCase is an entry of testdata/daemons.yaml.
type daemonCase struct {
	Unit, Method, File  string
	Arguments           []string
	Start, Before, Stop string // These are scripts. Before precedes each change.
	Good, Witness       string
	Bad                 []string
	Night               bool
	ReloadOnly          bool // ReloadOnly means that a restart can use the bad files.
}

// The sockets of systemd would share the port.
const takePortScript = `systemd-run perl -MIO::Socket::INET -e \
	'@held = map { IO::Socket::INET->new(LocalAddr => "127.0.0.1:9999", Proto => $_) } "tcp", "udp"; listen $held[0], 1; sleep'`

func TestFleetReloadPutsAGoodFileInForceAndUndoesABadOne(t *testing.T) {
	t.Parallel()
	var cases map[string]daemonCase
	if err := yaml.Unmarshal(rt.Must(os.ReadFile("testdata/daemons.yaml")), &cases); err != nil {
		t.Fatal(err)
	}
	f := startDaemonFleet(t)
	inBox(f.machines[0], takePortScript)

	for _, name := range slices.Sorted(maps.Keys(cases)) {
		t.Run(name, func(t *testing.T) {
			c := cases[name]
			if c.Night {
				night.Only(t)
			}
			c.Unit = cmp.Or(c.Unit, name)
			f := f.within(t)
			f.runScript(cmp.Or(c.Start, "systemctl start "+c.Unit))
			defer func() {
				if t.Failed() {
					t.Log(f.runScript("journalctl -n 40 -o cat -u '" + c.Unit + "*'"))
				}
				f.runScript(c.Stop + "\nsystemctl stop " + c.Unit)
			}()
			f.changeDaemon(c, "reload", "2")
			if night.On() && !c.ReloadOnly {
				f.changeDaemon(c, "restart", "3")
			}
		})
	}
}

func (f *debianFleet) changeDaemon(c daemonCase, verb, digit string) {
	change := func(content string) string {
		f.runScript(c.Before)
		order := []string{"m1", cmp.Or(c.Method, "file.write"), c.File, "content=" + content + "\n", verb + "=" + c.Unit}
		return f.start(append(order, c.Arguments...)...)()
	}
	witness := strings.ReplaceAll(c.Witness, "%d", digit)

	f.says(change(strings.ReplaceAll(c.Good, "%d", digit)), "changed: true", "exit status 0")
	f.awaitScript(witness)
	good := f.runScript("cat " + c.File)
	for _, bad := range c.Bad {
		began := time.Now()
		f.says(change(bad), "the change was undone", "exit status 3")
		if took := time.Since(began); verb == "reload" && took > wait.Patience {
			f.t.Errorf("the verdict took %s", took)
		}
		if now := f.runScript("cat " + c.File); now != good {
			f.t.Fatalf("after a %s, the file has %q", verb, now)
		}
		f.awaitScript(witness)
	}
}

func TestFleetEditOfSSHDIsInForceOrRefused(t *testing.T) {
	t.Parallel()
	f := startDaemonFleet(t)
	const config, early, late = "/etc/ssh/sshd_config", "/etc/ssh/sshd_config.d/10.conf", "/etc/ssh/sshd_config.d/90.conf"
	inBox(f.machines[0], `printf 'Match User backup\n PasswordAuthentication yes\n MaxSessions 7\n' >>$0
		echo 'MaxAuthTries 9' >$0.d/50-cloud-init.conf`, config)
	wantValue := func(user, setting string) {
		t.Helper()
		f.says(inBox(f.machines[0], "mkdir -p /run/sshd; sshd -T -C user=$0,host=,addr=", user), "\n"+setting+"\n")
	}

	for _, edit := range []struct {
		order   []string
		setting string
	}{
		{[]string{"file.replace", config, `pattern=^\s*PasswordAuth`, "content=PasswordAuthentication no", "add=true"}, "passwordauthentication no"},
		{[]string{"file.append", config, "content=MaxSessions 3", "once=true"}, "maxsessions 3"},
		{[]string{"file.block", config, "content=PermitRootLogin prohibit-password\nAllowUsers ann"}, "allowusers ann"},
		{[]string{"file.append", late, "content=AllowUsers backup", "once=true"}, "allowusers backup"},
	} {
		f.says(f.start(append([]string{"m1"}, edit.order...)...)(), "changed: true", "exit status 0")
		wantValue("ann", edit.setting)
	}
	wantValue("backup", "passwordauthentication yes")
	wantValue("backup", "maxsessions 7")

	for _, file := range []string{config, late} {
		f.says(f.start("m1", "file.append", file, "content=MaxAuthTries 2", "once=true")(), "maxauthtries", "exit status 3")
	}
	f.says(f.start("m1", "file.append", early, "content=MaxAuthTries 2", "once=true")(), "exit status 0")
	wantValue("ann", "maxauthtries 2")
}

func TestFleetKeyThatSSHDWouldRefuseIsNotAdded(t *testing.T) {
	t.Parallel()
	f := startDaemonFleet(t)
	inBox(f.machines[0], `useradd -m -p '*' ann; printf 'PubkeyAcceptedAlgorithms rsa-sha2-512\nRequiredRSASize 2048\n' >$0
		systemctl start ssh`, "/etc/ssh/sshd_config.d/policy.conf")
	for kind, want := range map[string]string{
		"ed25519": "does not accept the type", "rsa -b 1024": "at least 2048", "rsa -b 2048": "exit status 0",
	} {
		key := inBox(f.machines[0], "rm -f /srv/key*; ssh-keygen -qN '' -f /srv/key -t "+kind+"; cat /srv/key.pub")
		f.says(f.start("m1", "user.key_add", "ann", "key="+strings.TrimSpace(key))(), want)
		login := inBox(f.machines[0], "ssh -i /srv/key -o BatchMode=yes -o StrictHostKeyChecking=no ann@127.0.0.1 echo in || :")
		if strings.HasSuffix(login, "in\n") != (want == "exit status 0") {
			t.Errorf("a login with %s gives: %s", kind, login)
		}
	}
}

func TestFleetCopyDoesNotOverwriteThePackageBehindALink(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 1)
	inBox(f.server, "echo ID=site >/srv/os-release")
	order := []string{"copy", "/srv/os-release", "m1:/etc/os-release"}
	f.says(f.startCommand(order...)(), "/usr/lib/os-release, which belongs to a package", "file.remove", "exit status 3")

	f.says(f.start("m1", "file.remove", "/etc/os-release")(), "exit status 0")
	f.says(f.startCommand(order...)(), "exit status 0")
	inBox(f.machines[0], "grep ID=site /etc/os-release; grep ID=debian /usr/lib/os-release")
}
