//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dominion/internal/provision/bmc/bmctest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// rack is one Redfish service with a system for each node. Each is off at first.
type rack struct {
	mu      sync.Mutex
	on      map[string]bool
	slow    func(node string) bool // The node's BMC takes a request to switch on, and does not finish it.
	refuses func(node string) bool // It refuses that request.
	hangs   string                 // This node's BMC answers nothing.
}

func (k *rack) change(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

func (k *rack) isOn(node string) (on bool) {
	k.change(func() { on = k.on[node] })
	return on
}

func (k *rack) serve(w http.ResponseWriter, r *http.Request) bool {
	node, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/redfish/v1/Systems/"), "/")
	var in struct{ ResetType string }
	json.NewDecoder(r.Body).Decode(&in)
	if node == k.hangs {
		<-r.Context().Done()
		return true
	}
	k.change(func() {
		switch {
		case in.ResetType == "On" && k.refuses(node):
			http.Error(w, `{"error": {"message": "No supply."}}`, http.StatusForbidden)
		case in.ResetType != "":
			k.on[node] = in.ResetType == "On"
		case !k.on[node]:
			fmt.Fprint(w, `{"PowerState": "Off"}`)
		case k.slow(node):
			fmt.Fprint(w, `{"PowerState": "PoweringOn"}`)
		default:
			fmt.Fprint(w, `{"PowerState": "On"}`)
		}
	})
	return true
}

func noNode(string) bool { return false }

// startRack starts an overlord with the nodes n001 and following, and their BMCs.
func startRack(t *testing.T, binary string, nodes int, hangs string) (*site, *rack) {
	k := &rack{on: make(map[string]bool), slow: noNode, refuses: noNode, hangs: hangs}
	b := bmctest.Redfish(t, k.serve)
	s := newSite(t, binary)
	s.up("--config", s.write("overlord.yaml", provisioning))
	list := "name,mac\n"
	for i := 1; i <= nodes; i++ {
		list += fmt.Sprintf("n%03d,52:54:00:00:%02x:%02x\n", i, i/256, i%256)
	}
	s.root.do("node import --boot provision " + s.write("nodes.csv", list))
	s.root.do(fmt.Sprintf("node set n* bmc=%s/redfish/v1/Systems/{name} bmc_pin=%s bmc_user=u bmc_password=@%s",
		b.URL, b.Pin, s.write("password", bmctest.Password)))
	return s, k
}

// The first hundred BMCs finish only after the last node is on.
func TestFleetPowerSlowBMCsDelayNobody(t *testing.T) {
	t.Parallel()
	s, k := startRack(t, program.Today(t), 300, "")
	k.change(func() { k.slow = func(node string) bool { return node <= "n100" && !k.on["n300"] } })
	s.root.do("node power on n* --yes-count 300").prints("n[001-300]: on\n")
}

func TestFleetPowerEndsWithItsRight(t *testing.T) {
	t.Parallel()
	s, k := startRack(t, program.Today(t), 600, "")
	k.change(func() { k.slow = func(string) bool { return true } })
	s.write("overlord/policy.yaml", "- {operators: alice, methods: 'node.power', targets: '*'}\n")
	s.root.do("reload")
	c := s.login("alice").start("node", "power", "on", "n*", "--yes-count", "600")
	s.until("it has begun", func() bool { return k.isOn("n001") })
	s.write("overlord/policy.yaml", "- {operators: alice, methods: 'test.*', targets: '*'}\n")
	s.root.do("reload")
	k.change(func() { k.slow = noNode })
	if c.exits(3).prints("skipped: the policy no longer allows node.power"); k.isOn("n600") {
		t.Error("the last node was switched without the right")
	}
}

// One BMC takes 35 s, and one hangs.
func TestFleetPowerOutwaitsBMCs(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s, k := startRack(t, program.Today(t), 300, "n009")
	ready := sync.OnceValue(func() time.Time { return time.Now().Add(35 * time.Second) })
	k.change(func() { k.slow = func(node string) bool { return node == "n007" && time.Now().Before(ready()) } })
	c := s.root.run("node", "power", "on", "n*", "--yes-count", "300").exits(3).prints("n[001-008,010-300]: on\n")
	t.Logf("%s\n%s%s", c.took, c.out, c.err)
	s.root.sees("audit list --action node.power.result --subject n007", "the power is on")
}

// A password that the release has stored outlasts a new path, and today's command works with that release.
func TestFleetPowerAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	s, k := startRack(t, program.LastRelease(t), 2, "")
	s.root.binary = program.Today(t)
	s.root.do("node power on n001").prints("n001: on\n")
	s.overlord.stop()
	s.install(program.Today(t))
	s.up()
	_, url, _ := strings.Cut(s.root.do("node show n002").out.String(), "bmc=")
	url, _, _ = strings.Cut(url, "n002")
	s.root.do("node set n002 bmc=" + url + "other")
	s.root.do("node power on n001,n002").prints("n[001-002]: on\n")
	if !k.isOn("other") || k.isOn("n002") {
		t.Error("the new path was not used")
	}
}

func TestFleetPowerCycleIsNeverSilent(t *testing.T) {
	t.Parallel()
	s, k := startRack(t, program.Today(t), 3, "")
	const results, next = "audit list -o jsonl --action node.power.result", "; run: dominion node power on "
	k.change(func() { k.on["n001"], k.refuses = true, func(string) bool { return true } })
	s.root.run("node", "power", "cycle", "n001", "--yes-count", "1").exits(3).
		prints("n001: failed: the power is off, and switching it on failed: ", "No supply.)"+next+"n001\n").
		tells("1 may still be powered off")
	s.root.do(results).prints("No supply.)" + next + "n001")
	s.root.do("events --open").prints("n001", "left-off")

	// cycle returns when the overlord waits for the BMC of a node.
	cycle := func(node string) *command {
		wasCut := false
		k.change(func() {
			k.on[node], k.slow = true, func(n string) bool { return n == node && wasCut }
			k.refuses = func(string) bool { wasCut = true; return false }
		})
		c := s.root.start("node", "power", "cycle", node, "--yes-count", "1")
		s.until(node+" is being switched on", func() (ok bool) {
			k.change(func() { ok = wasCut })
			return ok
		})
		return c
	}
	c := cycle("n002")
	c.signal(syscall.SIGINT)
	c.exits(130).prints("n002: failed: no result, so the power may be on or off")
	s.overlord.signal(syscall.SIGTERM)
	s.overlord.awaitSaid("stopping")
	k.change(func() { k.slow = noNode })
	s.overlord.code()
	s.up()
	s.root.do(results + " --subject n002").prints("cycle: the power is on")

	c = cycle("n003")
	s.overlord.kill()
	c.exits(1).prints("n003: failed: no result")
	s.up()
	s.root.do(results).prints("the overlord stopped during the cycle" + next + "n003")
	s.root.do("events --open").prints("n001", "n003").lacks("n002")

	k.change(func() { k.slow = noNode })
	s.root.do("node power status n*").prints("n001: off\n", "n[002-003]: on\n")
	s.root.do("events --open").prints("n001").lacks("n003")
	s.root.do("node delete n001")
	s.root.do("events --open").lacks("left-off")
}
