//go:build system

package packaging_test

import (
	"strings"
	"testing"
)

const templatesGuide = "docs/daily/templates.md"

// findFile returns the file of the guide that has a text.
func findFile(t *testing.T, text string) string {
	t.Helper()
	for _, b := range blocksOf(t, templatesGuide) {
		if strings.Contains(b[groupFile], text) {
			return b[groupFile]
		}
	}
	t.Fatalf("%s has no file with %q", templatesGuide, text)
	return ""
}

// followHAProxyGuide balances the machines of the group web, which web2 joins later.
func followHAProxyGuide(t *testing.T) {
	f := startGuardedFleet(t)
	lb := add(t, f.network, "lb1")
	lb.run(f.installLine)
	f.server.await("sudo dominion ping lb1")
	f.server.run("sudo dominion group set lb lb1; sudo dominion group set web web1")
	f.webs[0].run("echo first | sudo tee /var/www/html/index.html")
	f.webs[1].run("echo second | sudo tee /var/www/html/index.html")

	const ask = "for i in 1 2 3 4; do curl -s -m 1 192.0.2.4:8000; done | sort -u | xargs"
	const describe = "pgrep -n haproxy; stat -c '%i %y' /etc/haproxy/haproxy.cfg"
	order := "sudo " + strings.TrimSpace(blockWith(t, templatesGuide, "--reload haproxy"))
	f.write("haproxy.cfg", findFile(t, "listen site"))
	f.server.run(order, "changed: true", "reload haproxy.service")
	f.server.await(ask + " | grep -x first")

	before, onWebs := lb.run(describe), f.describe("/etc/haproxy/haproxy.cfg")
	f.server.run("sudo dominion group add web web2")
	f.server.run(order, "lb1:", "changed: true", "reload haproxy.service")
	f.server.await(ask + " | grep -x 'first second'")
	joined := lb.run(describe)
	if joined == before || strings.Join(f.describe("/etc/haproxy/haproxy.cfg"), "") != strings.Join(onWebs, "") {
		t.Errorf("the change did not reach exactly the load balancer, which had\n%s\nand has\n%s", before, joined)
	}

	f.server.run(order, "changed: false", "written: 0")
	if again := lb.run(describe); again != joined {
		t.Errorf("a third run has changed the load balancer from\n%s\nto\n%s", joined, again)
	}
}
