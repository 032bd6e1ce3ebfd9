//go:build system

package packaging_test

import (
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/box"
	"dominion/internal/testing/fleettest/night"
)

const filesGuide = "docs/daily/files.md"

// guardedFleet is an overlord with the machines web1 (192.0.2.2) and web2, which run nginx, sshd and nftables.
type guardedFleet struct {
	server machine
	webs   []machine

	network     *box.Network
	installLine string
}

func startGuardedFleet(t *testing.T) guardedFleet {
	n := box.NewNetwork(t, "bookworm", "acl", "attr", "haproxy", "ifupdown", "iproute2", "nftables", "nginx", "openssh-server",
		"procps")
	f := guardedFleet{server: add(t, n, "dc1", deb), network: n}
	f.installLine = f.server.line("sudo dpkg -i " + deb + "; sudo dominion setup overlord")
	for _, name := range []string{"web1", "web2"} {
		web := add(t, n, name)
		web.run(f.installLine + "\nsudo systemctl start nftables")
		f.webs = append(f.webs, web)
	}
	f.server.await("sudo dominion ping web1,web2")
	f.server.run("sudo dominion group set web web1,web2")
	return f
}

// write puts a file into the operator's folder.
func (f guardedFleet) write(name, text string) {
	f.server.t.Helper()
	f.server.run("cat >" + name + " <<'END'\n" + text + "\nEND")
}

// describe returns all that an undo must restore of a file, on each machine.
func (f guardedFleet) describe(path string) (texts []string) {
	f.server.t.Helper()
	for _, web := range f.webs {
		texts = append(texts, web.run("sudo sh -ec 'stat -c \"%a %U %G %y\" $0; sha256sum $0; "+
			"getfattr --absolute-names -d -m - $0; ls -A ${0%/*}' "+path))
	}
	return texts
}

// wantUndone gives an order in stages that must fail on web1, never reach web2, and leave a file as it was.
func (f guardedFleet) wantUndone(path, order string, texts ...string) {
	t := f.server.t
	t.Helper()
	before := f.describe(path)
	t.Log(f.server.exits(3, "sudo "+order, append(texts, "stopped in stage 1 of 2", "1 failed and 1 skipped")...))
	for i, after := range f.describe(path) {
		if after != before[i] {
			t.Errorf("on web%d, %s was\n%s\nand is now\n%s", i+1, path, before[i], after)
		}
	}
}

// mark gives a file a mode, an owner and attributes that a new file would lack.
func (f guardedFleet) mark(path string) {
	f.server.t.Helper()
	for _, web := range f.webs {
		web.run("sudo sh -ec 'chown root:adm $0; chmod 640 $0; setfacl -m u:daemon:r $0; " +
			"setfattr -n user.origin -v test $0' " + path)
	}
}

// wantAnswer expects a text from a port of both machines.
func (f guardedFleet) wantAnswer(port, text string) {
	f.server.t.Helper()
	for _, address := range []string{"192.0.2.2", "192.0.2.3"} {
		f.server.await("curl -s -m 1 --http0.9 " + address + ":" + port + " | grep -a " + text)
	}
}

func TestGuardedChangeOfRealServices(t *testing.T) {
	t.Parallel()
	t.Run("bad files", func(t *testing.T) {
		t.Parallel()
		f := startGuardedFleet(t)
		f.changeNginx()
		f.changeSSH()
		f.changeFirewall()
		f.changeUnitsThatCannotAct()
	})
	t.Run("template", func(t *testing.T) {
		t.Parallel()
		followHAProxyGuide(t)
	})
	for name, cutOff := range map[string]func(guardedFleet){
		"firewall": guardedFleet.cutOffByFirewall, "address": guardedFleet.cutOffByAddress,
		"new table": guardedFleet.cutOffByNewTable, "half an interface": guardedFleet.cutOffByFailedRestart,
	} {
		t.Run(name, func(t *testing.T) {
			night.Only(t)
			t.Parallel()
			cutOff(startGuardedFleet(t))
		})
	}
}

func makeNginxConfig(listen, answer string) string {
	return "pid /run/nginx.pid; events {} http { server { listen " + listen + "; return 200 " + answer + "; } }"
}

func (f guardedFleet) changeNginx() {
	const path = "/etc/nginx/nginx.conf"
	order := strings.TrimSpace(blockWith(f.server.t, filesGuide, "--reload nginx --canary"))
	f.mark(path)

	f.write("nginx.conf", makeNginxConfig("80", "first"))
	f.server.run("sudo "+order+" --dry-run --diff", "+pid /run/nginx.pid;", "reload nginx.service")
	f.wantAnswer("80", "Welcome")
	f.server.run("sudo "+order, "changed: true", "reload nginx.service")
	f.wantAnswer("80", "first")
	if said := f.server.run("sudo "+order+" --no-health-check", "changed: false"); strings.Contains(said, "reload") {
		f.server.t.Errorf("nginx was reloaded although no file has changed:\n%s", said)
	}

	f.write("nginx.conf", "worker_prozesses 4;\n"+makeNginxConfig("80", "second"))
	f.wantUndone(path, order, "undone: true", `unknown directive "worker_prozesses"`)
	f.wantUndone(path, "dominion copy nginx.conf @web:/etc/nginx/ --reload nginx --batch 1", "undone: true")
	f.wantAnswer("80", "first")

	// This file passes the check, but sshd has the port.
	f.write("nginx.conf", makeNginxConfig("22", "third"))
	f.wantUndone(path, order, "undone: true", "still uses its old configuration")
	f.wantUndone(path, strings.Replace(order, "--reload", "--restart", 1), "undone: true", "Address already in use")
	f.wantAnswer("80", "first")
}

func (f guardedFleet) changeSSH() {
	const (
		path  = "/etc/ssh/sshd_config"
		order = "dominion copy sshd_config @web:/etc/ssh/ --validate 'sshd -t -f %s' --reload ssh --batch 1"
	)
	f.mark(path)
	f.write("sshd_config", "Port 2222")
	f.server.run("sudo "+order, "reload ssh.service")
	f.wantAnswer("2222", "OpenSSH")

	f.write("sshd_config", "Prot 22")
	f.wantUndone(path, order, "Bad configuration option: Prot")

	// This file passes the check, but sshd dies of it after the reload has succeeded.
	f.write("sshd_config", "ListenAddress 192.0.2.99")
	f.wantUndone(path, order, "undone: true")
	f.wantAnswer("2222", "OpenSSH")
}

func makeRuleset(hook, rules string) string {
	chain := "chain rules { type filter hook " + hook + " priority 0; " + rules + "; }"
	return "flush ruleset\ntable inet filter { " + chain + "; }"
}

func (f guardedFleet) readFirewallOrder() string {
	return strings.TrimSpace(blockWith(f.server.t, filesGuide, "--reload nftables"))
}

func (f guardedFleet) changeFirewall() {
	const path, isClosed = "/etc/nftables.conf", "! curl -s -m 5 192.0.2.2 && ! curl -s -m 5 192.0.2.3"
	f.mark(path)
	f.write("nftables.conf", makeRuleset("input", "tcp dport 80 reject"))
	f.server.run("sudo "+f.readFirewallOrder(), "reload nftables.service")
	f.server.run(isClosed)

	f.write("nftables.conf", makeRuleset("input", "tcp dprot 80 accept"))
	f.wantUndone(path, f.readFirewallOrder(), "syntax error")
	f.server.run(isClosed)
	f.wantAnswer("2222", "OpenSSH")
}

func (f guardedFleet) changeUnitsThatCannotAct() {
	const order = "sudo dominion copy note web1:/etc/ "
	f.write("note", "first")
	f.server.exits(3, order+"--restart dominion-minion", "nothing was changed")

	f.webs[0].run("sudo systemctl stop nginx")
	f.server.exits(3, order+"--reload nginx --must-reconnect", "nginx.service is not running")
	f.webs[0].run("test ! -e /etc/note")
	f.server.run(order+"--reload nginx", "left_stopped")
	f.webs[0].run("test -e /etc/note; ! systemctl is-active nginx")
}

// wantBack is wantUndone for an order that cuts web1 off.
func (f guardedFleet) wantBack(path, order, why string) {
	t := f.server.t
	t.Helper()
	began := time.Now()
	f.wantUndone(path, order, "undone: true", why)
	f.server.run("sudo dominion run web1 -- true")
	f.wantAnswer("80", "Welcome")

	took := time.Since(began)
	t.Logf("figure: a machine that a change has cut off is back after %.0f s", took.Seconds())
	if took > 2*time.Minute {
		t.Errorf("web1 was back after %s; want at most 2 minutes", took)
	}
}

func (f guardedFleet) cutOffByFirewall() {
	// The second ruleset lets the session live, so that the machine seems well until it next connects.
	for _, rules := range []string{"policy drop", "policy drop; ct state established accept"} {
		f.write("nftables.conf", makeRuleset("output", rules))
		f.wantBack("/etc/nftables.conf", f.readFirewallOrder(), "connection")
	}
}

func (f guardedFleet) cutOffByAddress() {
	const path = "/etc/network/interfaces"
	makeInterface := func(address string) string { return "iface eth0 inet static\n  address " + address + "/24" }
	for i, address := range []string{"192.0.2.2", "192.0.2.3"} {
		f.webs[i].run("echo '" + makeInterface(address) + "' | sudo tee " + path)
	}

	f.write("interfaces", makeInterface("198.51.100.2"))
	f.wantBack(path, "dominion copy interfaces @web:"+path+" --apply 'ip address flush dev eth0; ifup --force eth0' "+
		"--must-reconnect --batch 1", "connection")
}

// The old file resets only its own table, so its reload leaves the new one in force.
func (f guardedFleet) cutOffByNewTable() {
	f.write("nftables.conf", "table inet old\ndelete table inet old\ntable inet old {}")
	f.server.run("sudo " + f.readFirewallOrder())
	before := f.webs[0].run("sudo nft list ruleset", "table inet old")

	f.write("nftables.conf", "table inet fresh { chain rules { type filter hook input priority 0; policy drop; }; }")
	f.wantBack("/etc/nftables.conf", f.readFirewallOrder(), "connection")
	if after := f.webs[0].run("sudo nft list ruleset"); after != before {
		f.server.t.Errorf("the rules were\n%s\nand are now\n%s", before, after)
	}
}

// The restart fails after eth0 has got the wrong address, and ifup then takes eth0 for configured.
func (f guardedFleet) cutOffByFailedRestart() {
	const path = "/etc/network/interfaces"
	makeInterface := func(name, address string) string {
		return "auto " + name + "\niface " + name + " inet static\n  address " + address + "/24\n"
	}
	for i, address := range []string{"192.0.2.2", "192.0.2.3"} {
		f.webs[i].run("echo '" + makeInterface("eth0", address) + "' | sudo tee " + path +
			"\nsudo ip address flush dev eth0; sudo systemctl restart networking")
	}

	f.write("interfaces", makeInterface("eth0", "198.51.100.2")+makeInterface("eth1", "203.0.113.2"))
	f.wantBack(path, "dominion copy interfaces @web:"+path+" --restart networking --must-reconnect --batch 1",
		"networking.service")
}
