//go:build system

package packaging_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

// ownFiles gives the overlord a policy, a hook and network boot.
const ownFiles = `echo '- {operators: [alice, bob], methods: "test.*", targets: "*"}
- {operators: root, methods: "*,token.*,operator.*,overlord.*,cert.*", targets: "*"}' >policy.yaml
sudo install -m 600 policy.yaml /var/lib/dominion/overlord
printf '#!/bin/sh\necho ran >/srv/hook\n' >hook.sh; sudo install -D hook.sh /etc/dominion/hooks.d/sign/pre/10-note
echo 'provision: {enabled: true}' | sudo tee -a /etc/dominion/overlord.yaml; sudo systemctl restart dominion-overlord`

// The overlord's host is destroyed, and an empty one takes its place. What was stopped after the backup stays stopped.
func TestRestoreOnEmptyHost(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	web1, server, spare := add(t, n, "web1"), add(t, n, "dc1", deb), add(t, n, "spare", deb) // the first has the bridge
	web2, site1, db1 := add(t, n, "web2"), add(t, n, "site1", deb), add(t, n, "db1")
	line := server.line(setUpServer, "enabled dominion-backup.timer")
	web1.run(line)
	web2.run(line + "; sudo systemctl stop dominion-minion")
	server.run(ownFiles)
	server.await("sudo dominion ping web1")
	join := " --pin " + strings.TrimSpace(server.run("sudo dominion pin")) + " --token-file token"
	keepToken := func(command string) string {
		return "(umask 077; echo " + tokenOf(server.run("sudo dominion "+command)) + " >token); "
	}
	db1.run(site1.line(keepToken("token create --role overlord --name site1") +
		"sudo dpkg -i " + deb + "; sudo dominion setup overlord --parent 192.0.2.2" + join))
	for _, name := range []string{"alice", "bob"} {
		web1.run(keepToken("operator add "+name) + "dominion login --context " + name +
			" --overlord 192.0.2.2,192.0.2.3" + join + " " + name)
	}
	server.await("sudo dominion ping site1")
	server.run("sudo dominion map build; sudo dominion node add 52:54:00:00:00:01 n1")
	web1.run("dominion call --context bob --delegate web1,db1 test.ping")
	order := server.run("sudo dominion run web2 --async --wait-for 1h -- touch /srv/cancelled 2>/dev/null")
	job := strings.Fields(order)[0]

	server.run("sudo systemctl start dominion-backup; sudo dominion status", "/var/backups/dominion/dc1-")
	server.run("sudo dominion backup dominion.tar.gz")
	spare.Copy(server.Files+"/dominion.tar.gz", "dominion.tar.gz")
	server.run("sudo dominion cert revoke operator/bob; sudo dominion job cancel " + job)
	web1.await("sudo test -s /var/lib/dominion/minion/revoked")
	server.Kill()

	spare.run(blockWith(t, "docs/operate/backup.md", "apt install"), "The overlord dc1 runs", "Next: dominion "+
		"recover")
	spare.run("for u in dominion-{overlord,backup.timer}; do systemctl is-enabled $u; systemctl is-active $u; done")
	spare.exits(3, "sudo dominion status", "0 connected")
	const bobOrders = "dominion call --context bob web1 test.ping"
	web1.exits(1, bobOrders, "restore")

	n.MoveAddress(server.Box, spare.Box)
	web2.run("sudo systemctl start dominion-minion")
	spare.await("sudo dominion status | grep '4 connected of 4'")
	web1.exits(1, bobOrders)
	spare.run("sudo dominion recover; sudo dominion recover --confirm", job)
	web1.exits(1, bobOrders, "revoked")
	web1.exits(1, "dominion run --context alice web1 -- true", "may not call")
	web1.await("dominion call --context alice --delegate '*' test.ping")
	spare.run("sudo dominion run --delegate '*' -- hostname", "web1", "web2", "site1",
		"db1")
	spare.run("sudo dominion node list; sudo dominion status", "n1")
	spare.exits(3, "sudo dominion audit verify --fleet", "the machines below site1 were not compared")
	spare.run(spare.line("sudo dominion token create --install")+"; cat hook", "spare has joined", "ran")
	web2.run("test ! -e /srv/cancelled")
}
