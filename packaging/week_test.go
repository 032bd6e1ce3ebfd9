//go:build system

package packaging_test

import (
	"encoding/base64"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

// task types the commands of one task. Each command, flag and method must be in the help.
func (m machine) task(want string, steps ...string) {
	m.t.Helper()
	script := ""
	for _, step := range steps {
		ours, _, _ := strings.Cut(step, " -- ")
		words := strings.Fields(ours)
		found := append(regexp.MustCompile(`--[a-z-]+|-o\b`).FindAllString(ours, -1), "\n  "+words[0]+" ")
		help := "dominion help --all; dominion " + ours + " --help"

		if words[0] == "call" {
			help, found = help+"; sudo dominion modules", append(found, words[2])
		}
		m.run(help, found...)
		script += "sudo dominion " + step + "\n"
	}
	m.run(script, want)
}

// repository installs version 1 of a package, and offers version 2.
const repository = `cd /opt; mkdir -p p/DEBIAN
for v in 1 2; do
printf 'Package: tool\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: a tool\n' $v >p/DEBIAN/control
dpkg-deb -b p $v.deb
done
dpkg -i 1.deb
(cat p/DEBIAN/control; echo Filename: ./2.deb; stat -c 'Size: %s' 2.deb; echo SHA256: $(sha256sum <2.deb | cut -c-64)) >Packages
echo 'deb [trusted=yes] file:/opt ./' >/etc/apt/sources.list; apt-get update; echo "$1 is ready"`

// An administrator's first week, on real systems.
func TestFirstWeek(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	server, web1, web2 := add(t, n, "dc1", deb), add(t, n, "web1"), add(t, n, "web2")
	line := server.line(setUpServer)
	web1.run(line)
	web2.run(line)
	server.run("echo Hello >motd; chmod 600 motd; cat >repo.sh <<'END'\n" + repository + "\nEND")
	key := "ssh-ed25519 " + base64.StdEncoding.EncodeToString([]byte("\x00\x00\x00\x0bssh-ed25519\x00\x00\x00\x20"+strings.Repeat("k", 32)))

	server.task("USED_PERCENT", "call '*' disk.usage over=1")
	server.task("changed: true", "call 'web*' service.restart systemd-journald --batch 50% --max-failures 1")
	server.task("+Hello", "copy motd 'web*:/etc/motd' --dry-run --diff", "copy motd 'web*:/etc/motd'")
	server.task("keys: 1", "call 'web*' user.add alice", "call 'web*' user.key_add alice '"+key+"'")
	server.task("tool is ready", "script repo.sh web1 -- tool")
	server.task("tool", "call web1 package.upgrade tool dry_run=true", "call web1 package.upgrade tool")
	web1.run("cat /etc/motd; dpkg-query -W tool; sudo cat ~alice/.ssh/authorized_keys", "Hello", "tool\t2", key)
	server.run(`sudo sh -c 'echo $$ >pid; exec dominion run "web*" --fold=false -- journalctl -fu dominion-minion' >log 2>&1 &
until grep -q 'web1.*line="command.run journalctl' log && grep -q 'web2.*line="command.run journalctl' log; do sleep 0.2; done
sudo sh -c "kill -INT $(cat pid)"; wait $! || test $? = 130; ! grep 'minions failed\|skipped' log`)
	server.task("starts at", "run 'web*' --at 23:00 -- true")
	server.task("name,facts.os\nweb1,debian\nweb2,debian", "machines --fields name,facts.os -o csv")
	server.task("added mail", "rule set '*' full --when 'disk.exists(d, disk[d].percent >= 0)'", "alert add mail oncall@example.org")
	server.await("sudo journalctl -u dominion-overlord | grep 'mail to oncall.*refused'") // there is no mail server here

	server.run("sudo dominion group set web web1,web2; sudo dominion run web2 --async -- reboot")
	server.await("sudo dominion status | grep 'AWAY *web2'")
	server.task("web2  lost", "machines --offline")
	server.task("reboot", "job list web2 --grep reboot")
	spare := add(t, n, "spare")
	spare.run(strings.TrimSpace(server.line("sudo dominion token create --name web2 --replace --install"))+" -s -- --name web2", "web2 has joined")
	server.task("membership of @web", "machines remove web2")
	server.run("sudo dominion ping @web", "web1: alive")

	spare.exits(3, "sudo dominion setup minion --new-identity --name web3", "deleted the identity of web2")
	server.run("sudo dominion cert sign web3")
	server.await("sudo dominion ping web3")
}
