//go:build system

package packaging_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

// The script stands for a program that the overlord refuses: it lacks today's flags, and never gets a session.
func TestInstallLineReplacesAnUnsupportedAgentAndKeepsItsIdentity(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm")
	server, web1 := add(t, n, "dc1", deb), add(t, n, "web1", deb)
	server.run("sudo dpkg -i " + deb + "; sudo dominion setup overlord")
	server.run("sudo dominion token create --install --to line")
	line := strings.TrimSpace(server.run("sudo cat line"))
	web1.run("sudo dpkg -i " + deb)
	web1.run(line, "web1 has joined")
	const readKey = "sudo sha256sum /var/lib/dominion/minion/minion.key"
	key := web1.run(readKey)

	web1.run(`printf '#!/bin/sh\n[ "$1" != minion ] || exec sleep 1000\n' >old
sudo install old /usr/bin/dominion; sudo systemctl restart dominion-minion`)
	server.await("! sudo dominion ping web1")

	server.run("sudo dominion token create --install --to again")
	line = strings.TrimSpace(server.run("sudo cat again"))
	web1.run("sudo systemctl enable dominion-overlord")
	web1.exits(1, line, "an overlord on this machine uses /usr/bin/dominion")
	web1.run("cmp old /usr/bin/dominion; sudo systemctl disable dominion-overlord")

	web1.run(line, "downloading /usr/bin/dominion")
	server.await("sudo dominion run web1 -- true")
	if now := web1.run(readKey); now != key {
		t.Errorf("the machine's key was %s, and is %s", key, now)
	}
	if told := web1.run(line, "nothing changed"); strings.Contains(told, "downloading") {
		t.Errorf("a second run replaces the program again:\n%s", told)
	}
}
