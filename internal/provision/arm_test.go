package provision

import "testing"

func TestEnrolledMachineIsProvisionedOnlyIfAskedFor(t *testing.T) {
	for name, c := range map[string]struct {
		node Node
		want Boot
	}{
		"new hardware":               {Node{Boot: BootProvision}, BootProvision},
		"enrolled, and nobody asked": {Node{Boot: BootProvision, Key: "a"}, BootLocal},
		"asked since it enrolled":    {Node{Boot: BootProvision, Key: "a", AskedKey: "a"}, BootProvision},
		"enrolled again since":       {Node{Boot: BootProvision, Key: "b", AskedKey: "a"}, BootLocal},
		"removed since":              {Node{Boot: BootProvision, AskedKey: "a"}, BootProvision},
		"diskless":                   {Node{Boot: BootProvision, Key: "b", WasProvisioned: true}, BootProvision},
		"asked, and set back":        {Node{Boot: BootLocal, Key: "a", AskedKey: "a"}, BootLocal},
		"diskless, and on hold":      {Node{Boot: BootHold, Key: "a", WasProvisioned: true}, BootHold},
		"enrolled, and on hold":      {Node{Boot: BootHold, Key: "a"}, BootHold},
	} {
		if got := c.node.DecideBoot(); got != c.want {
			t.Errorf("%s: DecideBoot() = %s; want %s", name, got, c.want)
		}
	}
}
