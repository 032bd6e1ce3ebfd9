//go:build system

package packaging_test

import (
	"os/exec"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/box"
)

// Only the proxy knows the overlord's name. It allows port 443 alone, on which the confined overlord listens.
func TestInstallLineThroughProxy(t *testing.T) {
	t.Parallel()
	tinyproxy, err := exec.LookPath("tinyproxy")
	if err != nil {
		t.Skip("SKIPPED: tinyproxy is not installed; tools/setup.sh installs it")
	}
	n := box.NewNetwork(t, "bookworm")
	server, web1, web2 := add(t, n, "dc1", deb), add(t, n, "web1"), add(t, n, "web2", deb)
	server.Copy(tinyproxy, "tinyproxy")
	server.run(`echo 127.0.0.1 top.test | sudo tee -a /etc/hosts
printf 'Port 3128\nListen 192.0.2.1\nBasicAuth ann s3cret\nConnectPort 443\n' >proxy.conf
sudo install tinyproxy /usr/local/bin/; sudo systemd-run /usr/local/bin/tinyproxy -d -c /srv/proxy.conf
(umask 077; echo ann:s3cret >login)`)
	server.run("sudo dpkg -i "+deb+"; sudo dominion setup overlord --listen :443 --address top.test", "confine.conf")
	server.await("curl -s -o /dev/null 192.0.2.1:3128")
	server.run("sudo dominion token create --install --proxy 192.0.2.1:3128 --proxy-login-file login --to line")
	line := strings.TrimSpace(server.run("sudo cat line"))

	web1.run(line, "wrote /etc/dominion/proxy.login", "web1 has joined")
	web1.run(line, "nothing changed")
	web1.run("grep -x 'proxy: http://192.0.2.1:3128' /etc/dominion/minion.yaml")
	const holders = `echo s3cret | sudo grep -rlFf - /etc /var/lib/dominion /var/log /usr/local |
sudo xargs stat -c '%a %n'`
	if got := strings.TrimSpace(web1.run(holders)); got != "600 /etc/dominion/proxy.login" {
		t.Errorf("the password is in %q", got)
	}
	web1.exits(1, "echo ann:wrong | sudo dominion setup minion --proxy 192.0.2.1:3128 --proxy-login-file /dev/stdin",
		"rejected the credentials")
	web1.run("sudo grep -q s3cret /etc/dominion/proxy.login")

	// The service lacks the shell's environment, so setup keeps the proxy that it needed.
	web2.run("sudo dpkg -i "+deb+"; export https_proxy=http://ann:s3cret@192.0.2.1:3128\n"+
		"echo "+tokenOf(line)+" | sudo -E dominion setup minion --overlord top.test:443 --token-file - --pin "+
		server.run("sudo dominion pin"), "using the proxy http://192.0.2.1:3128", "web2 has joined")
	server.await("sudo dominion ping web1,web2")
}
