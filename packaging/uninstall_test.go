//go:build system

package packaging_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
)

// The manual's steps uninstall the agents of the install line and of the package, and spare the overlord's host.
func TestUninstallFromAfar(t *testing.T) {
	night.Only(t)
	t.Parallel()
	const page = "docs/operate/machines.md"
	n := box.NewNetwork(t, "bookworm")
	server, plain, packaged := add(t, n, "dc1", deb), add(t, n, "old1"), add(t, n, "old2", deb)
	line := server.line(setUpServer)
	packaged.run("sudo apt install ./" + deb)
	plain.run(line)
	packaged.run(line)

	server.exits(1, "sudo /usr/share/doc/dominion/contrib/uninstall/uninstall.sh", "this host has an overlord")
	plain.run("sudo dominion status --bundle b.tar.gz; sudo tar -xzOf b.tar.gz", `"msg":`, "ActiveState=active")

	// This server has the package.
	server.run("sudo " + strings.Replace(blockWith(t, page, "dominion script"), "/usr/local/share/", "/usr/share/", 1))
	for _, m := range []machine{plain, packaged} {
		m.await(`! sudo find /usr/bin/dominion /usr/local/bin/dominion /var/lib/dominion/minion \
			/etc/dominion/minion.yaml /etc/systemd/system/dominion-minion.service 2>/dev/null | grep -q .`)
		m.run("! systemctl is-active dominion-minion")
	}

	remove := "sudo " + strings.TrimSpace(blockWith(t, page, "--reason uninstalled"))
	server.await(remove + " --dry-run | grep 'would remove 2 machines'")
	server.run(remove+" --yes-count 2", "removed 2 machines: old[1,2]")
}
