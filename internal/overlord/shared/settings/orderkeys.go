package settings

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"dominion/internal/text/config"
)

const defaultGuard = 100

// OrderKeys has the JSON values that a file gives to the keys that change what an order means. A key that the file does
// not write is missing.
type OrderKeys map[string]json.RawMessage

// listOrderFields returns a pointer to the field of each key that changes what an order means.
func (c *Config) listOrderFields() map[string]any {
	return map[string]any{
		"one_fleet":      &c.OneFleet,
		"delegate":       &c.Delegate,
		"delegate_views": &c.DelegateViews,
		"live_map":       &c.LiveMap,
		"strict_orders":  &c.StrictOrders,
		"guard":          &c.Guard,
	}
}

// findWrittenKeys returns the top-level keys to which a valid configuration file gives a value.
func findWrittenKeys(text []byte) (map[string]bool, error) {
	document, err := config.Document(text)
	if document == nil {
		return nil, err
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

// applyOrderDefaults fills in guard, and turns on the keys that one_fleet implies, except those that the file writes.
func (c *Config) applyOrderDefaults() {
	c.Guard = cmp.Or(c.Guard, defaultGuard)
	if !c.OneFleet {
		return
	}
	c.Delegate = c.Delegate || !c.written["delegate"]
	c.DelegateViews = c.DelegateViews || !c.written["delegate_views"]
	c.LiveMap = c.LiveMap || !c.written["live_map"]
}

// DelegatesByDefault reports whether an order without --delegate goes below sub-overlords. What one_fleet implies holds
// only if there are some, so that a flat fleet saves a request. Func's programs follow the map's file, which one_fleet
// does not need, so they obey only a delegate that is written.
func (c *Config) DelegatesByDefault(hasSubs, isFunc bool) bool {
	if c.OneFleet && !c.written["delegate"] {
		return hasSubs && !isFunc
	}
	return c.Delegate
}

// ShowsTreeByDefault is DelegatesByDefault for the commands that only show machines.
func (c *Config) ShowsTreeByDefault(hasSubs bool) bool {
	if c.OneFleet && !c.written["delegate_views"] {
		return hasSubs
	}
	return c.DelegateViews
}

// ListOrderKeys returns the order keys that c writes or has inherited.
func (c *Config) ListOrderKeys() OrderKeys {
	keys := make(OrderKeys)
	for key, field := range c.listOrderFields() {
		if c.written[key] {
			keys[key], _ = json.Marshal(field) // A bool or an int cannot fail.
		}
	}
	return keys
}

// InheritOrderKeys treats the keys of another host as written, unless c writes them itself. It skips a key or a value
// that only a later release knows.
func (c *Config) InheritOrderKeys(other OrderKeys) {
	written := make(map[string]bool)
	maps.Copy(written, c.written) // Copies of c share the old map.
	for key, field := range c.listOrderFields() {
		if !written[key] {
			written[key] = json.Unmarshal(other[key], field) == nil
		}
	}
	c.written = written
	c.applyOrderDefaults()
}

// CompareOrderKeys returns the sorted keys that have another value on a host that writes other. WithDefaults must have
// completed c.
func (c *Config) CompareOrderKeys(other OrderKeys) (differing []string) {
	var there Config
	there.InheritOrderKeys(other)

	theirs := there.listOrderFields()
	for key, field := range c.listOrderFields() {
		if !reflect.DeepEqual(field, theirs[key]) {
			differing = append(differing, key)
		}
	}
	slices.Sort(differing)
	return differing
}
