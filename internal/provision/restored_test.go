package provision

import (
	"slices"
	"testing"

	"dominion/internal/provision/wire"
)

func TestRestoreHoldsAllButDisklessNodes(t *testing.T) {
	m := newMemory()
	for _, outcome := range []string{wire.Finished, wire.Failed, ""} {
		name := "boot-" + outcome
		m.nodes[name] = Node{Name: name, Boot: BootProvision}
		m.nonces[name] = Nonce{Node: name, Outcome: outcome}
	}
	m.nodes["never"] = Node{Name: "never", Boot: BootProvision}
	m.nodes["local"] = Node{Name: "local", Boot: BootLocal}
	m.nodes["on-hold"] = Node{Name: "on-hold", Boot: BootHold}
	m.nodes["stopped"] = Node{Name: "stopped", Boot: BootProvision, Failures: MaxFailures}
	m.alarms["stopped"] = "stopped"

	held, err := HoldMaybeInstalled(memoryTx{m}, "local/root")
	slices.Sort(held)
	if want := []string{"boot-", "boot-failed", "never", "stopped"}; err != nil || !slices.Equal(held, want) {
		t.Fatalf("HoldMaybeInstalled = %q, %v; want %q", held, err, want)
	}
	for _, name := range held {
		if _, hasNonce := m.nonces[name]; m.nodes[name].Boot != BootHold || hasNonce {
			t.Errorf("%s has boot=%s, and a nonce: %t; want hold, and none", name, m.nodes[name].Boot, hasNonce)
		}
	}
	if m.nodes["boot-finished"].Boot != BootProvision || m.nodes["local"].Boot != BootLocal || len(m.alarms) > 0 {
		t.Errorf("nodes %v, alarms %v; want the others unchanged, and no alarm", m.nodes, m.alarms)
	}
}
