//go:build system && night

package packaging_test

import (
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

// offerOpenSSL gives apt the installed openssl under a higher version, and a package that is then upgraded by hand.
const offerOpenSSL = `mkdir -p repo pack/DEBIAN tool/DEBIAN
	dpkg -L openssl | tar -c --no-recursion --ignore-failed-read -T - 2>/dev/null | tar -x -C pack
	control() { printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: none\nDescription: none\n' $2 $3 >$1/DEBIAN/control; }
	control pack openssl 3.99-1; dpkg-deb -Znone --root-owner-group -b pack repo/openssl.deb
	for v in 1 2; do control tool tool $v; dpkg-deb -b tool tool$v.deb; done; sudo dpkg -i tool1.deb
	(cat pack/DEBIAN/control; echo "Filename: ./openssl.deb"; stat -c 'Size: %s' repo/openssl.deb
	  echo "SHA256: $(sha256sum <repo/openssl.deb | cut -c-64)") >repo/Packages
	echo 'deb [trusted=yes] file:/srv/repo ./' | sudo tee /etc/apt/sources.list; sudo apt-get -qq update
`

func TestInventoryOfRealMachines(t *testing.T) {
	t.Parallel()
	n := box.NewNetwork(t, "bookworm", "openssl")
	server, web1, web2, off := add(t, n, "dc1", deb), add(t, n, "web1"), add(t, n, "web2"), add(t, n, "off")
	line := server.line(setUpServer)
	web1.run(offerOpenSSL + line)
	web2.run(offerOpenSSL + line)
	off.run(line + "\necho 'inventory: off' | sudo tee -a /etc/dominion/minion.yaml; sudo systemctl restart dominion-minion")
	server.await("sudo dominion inventory off packages 2>&1 | grep 'inventory: off'")
	server.run("sudo dominion call 'web*' agent.inventory; sudo dominion inventory 'web*' updates", "3.99-1", "web[1,2]")
	web2.Kill()

	const outdated = ` --where 'pkg("openssl") < version("3.99-1")'`
	server.run("sudo dominion machines"+outdated, "web2", "not have the inventory data that --where needs: off")
	web1.run(`sudo dpkg -i tool2.deb; sudo useradd -m -G sudo eve; sudo systemctl mask rsync
		sudo touch /run/reboot-required; sudo mkdir ~eve/.ssh
		echo 'command="login hunter2" ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI` + strings.Repeat("A", 43) + ` eve@home' |
		  sudo tee ~eve/.ssh/authorized_keys`)
	job := strings.TrimSpace(server.run("sudo dominion call '*' package.upgrade openssl --wait-for 7d --async 2>/dev/null" + outdated))
	during := " | grep -- '-> 3.99-1 *during job .*" + job[len(job)-8:] + ", root'"
	server.await("sudo dominion changes web1" + during)
	byHand := server.run("sudo dominion changes web1 | grep 'outside Dominion'",
		"tool 1 -> 2", "eve added", "in sudo", "rsync.service added: masked", "wanted added", "eve@home (options ")
	if strings.Contains(byHand, "hunter2") || strings.Contains(byHand, "openssl") {
		t.Errorf("these changes were outside Dominion:\n%s", byHand)
	}
	n.Boot(web2.Box)
	server.await("sudo dominion changes web2" + during)
	server.await("sudo dominion ping off")
	server.exits(3, "sudo dominion inventory '*' packages openssl", "web[1,2]", "unknown: off: ")
}
