//go:build system

package ssh_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/pty"
	"dominion/internal/testing/fleettest/wait"
)

// install is the command with a timeout that no slow machine reaches.
const install = "dominion install --connect-timeout 5m "

// logArguments makes every program that could get a secret write its arguments to a file.
const logArguments = `: >/run/arguments; chmod 666 /run/arguments
for name in sh sudo curl printf ssh; do
	printf '#!/bin/sh\necho "%s $*" >>/run/arguments; exec /usr/bin/%s "$@"\n' $name $name >/usr/local/bin/$name
	chmod 755 /usr/local/bin/$name
done
`

const hosts = `[web]
web[1:2]
nosudo ansible_host=127.0.25.4
refuses ansible_host=127.0.25.5
[db]
db_1 ansible_host=127.0.25.3 ansible_user=careful
[site:children]
web
db
[all:vars]
ansible_user=admin
`

// web2 is behind web1, and both have their addresses from ssh's configuration.
const sshConfig = `Host web1
HostName 127.0.25.1
Host web2
HostName 127.0.25.2
ProxyJump admin@web1
`

func TestFleetInstall(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.add(1, "")
	s.add(2, "")
	db := s.add(3, logArguments)
	s.add(4, withoutSudo)
	s.hang(6)
	s.write("hosts.ini", hosts)
	s.write("config", sshConfig)
	s.run(0, logArguments+"cat config >>/root/.ssh/config; mkdir host_vars; echo 'ansible_user: root' >host_vars/web1.yml")

	s.run(3, install+"-i hosts.ini", "web[1,2] (2): installed\n", "db-1: failed: sudo requires a password",
		"nosudo: failed: sudo is not installed", "refuses: unreachable: the ssh connection was refused",
		"groups: @site @web\n", "3 of 5 machines")
	s.run(0, "dominion ping @web", "web[1,2] (2): alive")
	s.run(3, "dominion install 127.0.25.6 --connect-timeout 100ms", "unreachable: the ssh login did not complete "+
		"within 100ms")
	s.run(3, "echo wrong | "+install+"-i hosts.ini @db --sudo-password-file -", "db-1: failed: sudo rejected the "+
		"password")
	out := s.run(0, install+"-i hosts.ini db_1,web1 --sudo-password-file password", "db-1: installed\n", "web1: already installed\n")
	s.run(0, "dominion ping @site", "(3): alive")
	s.run(0, `test "$(dominion token list -o jsonl | wc -l)" = 1`) // that of setup

	const traces = "journalctl --sync; journalctl -o export; cat /run/arguments /etc/dominion/*"
	out += db.Do("sh", "-c", traces) + s.run(0, traces)
	for _, want := range []string{"COMMAND=", "\ncurl -", "\nsudo -S", "\nssh -o"} {
		if !strings.Contains(out, want) {
			t.Errorf("the logs and arguments lack %q", want)
		}
	}
	if secret := regexp.MustCompile(`.{0,80}(Bearer|[ ='"][0-9a-f]{64}\b|%s #1)`).FindString(out); secret != "" {
		t.Errorf("a log or an argument has a secret: %s", secret)
	}

	// The password of su is not given to sudo.
	s.write("su.ini", "db_1 ansible_host=127.0.25.3 ansible_user=careful ansible_become_method=su ansible_become_pass=x")
	s.run(3, install+"-i su.ini", `its become method is "su", but only sudo is supported: sudo requires a password`)

	// Under sudo, the administrator's own key, known_hosts and configuration serve where root's do not.
	s.run(0, `echo ann:x:4009:4009::/run/ann:/bin/sh >>/etc/passwd; echo 'ann:*:20000:0:::::' >>/etc/shadow
mkdir -p /etc/pam.d /run/ann; printf '%s required pam_permit.so\n' auth account session >/etc/pam.d/sudo
printf '%s\n' 'Defaults !fqdn' 'ann ALL=NOPASSWD: ALL' >/etc/sudoers
cp -a /root/.ssh /run/ann; chown -R 4009 /run/ann; mv /root/.ssh/known_hosts /root/.ssh/id_ed25519 /root`)
	sudo := "setpriv --reuid 4009 --regid 4009 --clear-groups sudo /srv/" + install
	s.run(0, sudo+"web1,web2 --user admin", "web[1,2] (2): already installed")
	s.run(3, sudo+"stranger@web1", "as root: the host key is unknown", "as ann: the ssh login was refused",
		"--preserve-env")
	s.run(0, "mv /root/known_hosts /root/id_ed25519 /root/.ssh; rm -r /run/ann/.ssh; "+sudo+"web1", "already installed")

	// Host keys: unknown, accepted on request, changed.
	s.run(3, "rm /root/.ssh/known_hosts; "+install+"web1,web2", "web1: unreachable: the host key is unknown",
		"web2: unreachable: at the jump host: the host key is unknown")
	s.run(3, install+"admin@127.0.25.4 --accept-new-host-keys -o json", `"new_host_key": true`, "accepted new host keys for 127.0.25.4")
	s.run(3, fmt.Sprintf(`ssh-keygen -q -t ed25519 -N '' -f other; echo "[127.0.25.1]:%s $(cat other.pub)" >/root/.ssh/known_hosts
%s web1 --ssh-option StrictHostKeyChecking=no`, s.port, install), "web1: unreachable: the host key has changed")
	s.run(3, sudo+"web1", "web1: unreachable: the host key has changed") // The other user gets no second try.
}

func TestFleetInstallMistakes(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s := newSite(t)
	s.add(1, "")
	s.add(2, "mount --bind /dev/null /usr/bin/curl")
	s.add(3, "mv /run/systemd/system /run/systemd/away")
	s.add(4, "echo 'Defaults requiretty' >>/etc/sudoers")
	s.add(5, "")
	s.run(3, install+"'admin@127.0.25.[2-4]' plain@127.0.25.1 nobody@127.0.25.5 --sudo-password-file password",
		".1: failed: the user may not run sh with sudo", ".2: failed: curl is not installed", ".3: failed: systemd "+
			"is not running",
		".4: failed: sudoers sets requiretty", ".5: unreachable: ssh exited: ", "account is currently not available")
	s.run(3, install+"stranger@127.0.25.1", "the ssh login was refused")
	s.run(3, install+"'127.0.25.[7-9]' --jump 127.0.25.1", "127.0.25.[7,8,9] (3): unreachable: the ssh connection "+
		"was refused")
	s.run(3, install+"127.0.25.1,127.0.25.5 --address 127.0.25.9", "(2): failed: curl: (7)", "no active overlord answers")

	// Ctrl-C ends the installations that run, revokes their tokens, and starts no more.
	s.add(7, "printf '#!/bin/sh\\nexec sleep 600\\n' >/usr/local/bin/curl; chmod 755 /usr/local/bin/curl")
	s.run(130, install+`127.0.25.7,127.0.25.8 --parallel 1 &
until dominion token list | grep -q 127.0.25.7; do sleep 0.1; done; kill -TERM $!; wait $!`, ".7: failed: cancelled", ".8: skipped: cancelled")
	s.run(1, "dominion token list | grep 127.0.25.7 || pgrep -x ssh")
	s.run(3, install+"127.0.25.7 --timeout 1s", "the installation did not finish within 1s")

	// An operator installs through a context, not the overlord's socket.
	s.add(8, "")
	s.run(0, `dominion operator add alice >alice; dominion login alice --overlord `+s.overlord+` --pin "$(dominion pin)" --token-file alice
`+install+"--context alice 127.0.25.8", "127.0.25.8: installed")

	// On a terminal: Ctrl-C at the prompt, then a wrong password and the right one for both machines.
	prompted := func(status int, keys ...string) string {
		terminal := pty.Open(t)
		cmd := s.command("exec " + install + "-u careful 127.0.25.1,127.0.25.5")
		cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal.TTY, terminal.TTY, terminal.TTY
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		for i, typed := range keys {
			wait.Until(t, "the prompt", func() bool { return strings.Contains(terminal.Screen(), []string{"sudo password for", "Try again"}[i]) })
			terminal.Type(typed)
		}
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != status {
			t.Fatalf("%v; want exit status %d\n%s", err, status, terminal.Close())
		}
		return terminal.Close()
	}
	prompted(130, "\x03")
	if screen := prompted(0, "mistyped\r", password+"\r"); strings.Contains(screen, "mistyped") || !strings.Contains(screen, "/2: ") {
		t.Errorf("the terminal shows a password, or no progress:\n%s", screen)
	}

	// A reinstalled machine takes its name back only with --replace. A live group stays as it is.
	s.add(6, "")
	s.write("hosts.ini", "[web]\n127.0.25.1 ansible_host=127.0.25.6")
	s.run(3, install+"-i hosts.ini", "dominion cert pending")
	s.run(1, "dominion group set web 'web*' --dynamic; "+install+"-i hosts.ini --replace", "127.0.25.1: installed",
		"cannot update the group web")
	s.run(0, "dominion run 127.0.25.1 -- cat /etc/sshd_config", "127.0.25.6")
}
