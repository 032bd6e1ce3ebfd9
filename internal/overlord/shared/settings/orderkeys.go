package settings

import (
	"encoding/json"
	"fmt"
	"maps"

	"go.yaml.in/yaml/v3"
)

const defaultGuard = 100

// OrderKeys has the JSON values that a file gives to the keys that change what an order means. A key that the file does
// not write is missing.
type OrderKeys map[string]json.RawMessage

// findWrittenKeys returns the top-level keys to which a valid configuration file gives a value.
func findWrittenKeys(document *yaml.Node) (map[string]bool, error) {
	if document == nil {
		return nil, nil
	}
	var values map[string]any
	if err := document.Decode(&values); err != nil {
		return nil, err
	}

	written := make(map[string]bool)
	for key, value := range values {
		written[key] = value != nil
	}
	return written, nil
}

// refuseFalseSwitches returns an error if the file sets a key to false that can only be true.
func (c *Config) refuseFalseSwitches() error {
	const ownMachines = "to limit a command to this overlord's own machines, give it --delegate=false"
	switches := []struct {
		key, step string
		isOn      bool
	}{
		{key: "one_fleet", isOn: c.OneFleet, step: ownMachines},
		{key: "delegate", isOn: c.Delegate, step: ownMachines},
		{key: "delegate_views", isOn: c.DelegateViews, step: ownMachines},
		{key: "live_map", isOn: c.LiveMap, step: "to limit an order to the machines of a map, give it --map FILE"},
		{key: "strict_orders", isOn: c.StrictOrders, step: "to run a command despite a likely mistake, give it --force"},
	}
	for _, s := range switches {
		if c.written[s.key] && !s.isOn {
			return fmt.Errorf("%s: false is not supported; remove this line, and %s", s.key, s.step)
		}
	}
	return nil
}

// ListOrderKeys returns the order keys that c writes or has inherited.
func (c *Config) ListOrderKeys() OrderKeys {
	keys := make(OrderKeys)
	if c.Delegate {
		keys["delegate"] = json.RawMessage("true")
	}
	if c.written["guard"] {
		keys["guard"], _ = json.Marshal(c.Guard) // An int cannot fail.
	}
	return keys
}

// InheritOrderKeys takes guard and delegate from another host, unless c writes them itself. It skips a value that it
// cannot read.
func (c *Config) InheritOrderKeys(other OrderKeys) {
	c.Delegate = c.Delegate || string(other["delegate"]) == "true"

	var guard int
	if c.written["guard"] || json.Unmarshal(other["guard"], &guard) != nil || guard == 0 {
		return
	}
	c.Guard = guard
	c.written = maps.Collect(maps.All(c.written)) // Copies of c share the old map.
	c.written["guard"] = true
}

// CompareOrderKeys returns the sorted keys that have another value on a host that writes other. WithDefaults must have
// completed c.
func (c *Config) CompareOrderKeys(other OrderKeys) (differing []string) {
	there := Config{Guard: defaultGuard}
	there.InheritOrderKeys(other)

	if there.Delegate != c.Delegate {
		differing = append(differing, "delegate")
	}
	if there.Guard != c.Guard {
		differing = append(differing, "guard")
	}
	return differing
}
