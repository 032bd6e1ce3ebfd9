package settings

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// loadText returns the configuration that a daemon would have with the given file.
func loadText(t *testing.T, text string) Config {
	t.Helper()
	path := filepath.Join(t.TempDir(), "overlord.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := LoadConfig(path)
	if err == nil {
		c, err = c.WithDefaults()
	}
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return c
}

func TestOneFleetImpliesKeysThatAreNotWrittenAsFalse(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][3]bool{
		"":                                       {false, false, false},
		"# only a comment":                       {false, false, false},
		"---":                                    {false, false, false},
		"one_fleet: false\nlive_map: true":       {false, false, true},
		"one_fleet: true":                        {true, true, true},
		"one_fleet: true\ndelegate: true":        {true, true, true},
		"one_fleet: true\ndelegate:":             {true, true, true},
		"one_fleet: true\ndelegate: false":       {false, true, true},
		"delegate_views: off\none_fleet: yes":    {true, false, true},
		"one_fleet: true\n<<: {live_map: false}": {true, true, false},
	} {
		c, err := loadText(t, text).WithDefaults() // A second call must change nothing.
		if got := [3]bool{c.Delegate, c.DelegateViews, c.LiveMap}; err != nil || got != want {
			t.Errorf("%q: delegate, delegate_views and live_map = %v, %v; want %v", text, got, err, want)
		}
	}
}

func TestOneFleetImpliesKeysWithoutAFile(t *testing.T) {
	t.Parallel()
	c, err := Config{OneFleet: true}.WithDefaults()
	if got := [3]bool{c.Delegate, c.DelegateViews, c.LiveMap}; err != nil || got != [3]bool{true, true, true} {
		t.Errorf("delegate, delegate_views and live_map = %v, %v; want all true", got, err)
	}
}

func TestOneFleetLeavesAFlatFleetAsItIs(t *testing.T) {
	t.Parallel()
	implied, written := loadText(t, "one_fleet: true"), loadText(t, "one_fleet: true\ndelegate: true\ndelegate_views: true")
	if implied.DelegatesByDefault(false, false) || implied.ShowsTreeByDefault(false) || !implied.ShowsTreeByDefault(true) {
		t.Error("one_fleet must delegate and show the tree only if there are sub-overlords")
	}
	if !written.DelegatesByDefault(false, false) || !written.ShowsTreeByDefault(false) {
		t.Error("written keys must hold without sub-overlords too")
	}
}

func TestFuncObeysOnlyAWrittenDelegate(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][2]bool{
		"":                                 {false, false},
		"delegate: true":                   {true, true},
		"one_fleet: true":                  {true, false},
		"one_fleet: true\ndelegate: true":  {true, true},
		"one_fleet: true\ndelegate: false": {false, false},
	} {
		first, standby := loadText(t, text), loadText(t, "")
		standby.InheritOrderKeys(first.ListOrderKeys())
		for _, c := range []Config{first, standby} {
			if got := [2]bool{c.DelegatesByDefault(true, false), c.DelegatesByDefault(true, true)}; got != want {
				t.Errorf("%q: dominion and func delegate = %v; want %v", text, got, want)
			}
		}
	}
}

func TestHostInheritsOnlyKeysThatItDoesNotWrite(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ first, standby, differing string }{
		{first: "one_fleet: true\nstrict_orders: true\nguard: 7"},
		{first: "delegate: true\ndelegate_views: true\nlive_map: true"},
		{first: "one_fleet: true\ndelegate: false", standby: "one_fleet: true"},
		{first: "guard: 100\nlive_map: false", standby: "strict_orders: false"},
		{first: "guard: 7\nstrict_orders: true", standby: "guard: 100", differing: "guard"},
		{first: "one_fleet: true", standby: "live_map: false", differing: "live_map"},
		{first: "one_fleet: true", standby: "one_fleet: false", differing: "delegate delegate_views live_map one_fleet"},
		{first: "delegate: true", standby: "one_fleet: true", differing: "delegate_views live_map one_fleet"},
	} {
		first, file := loadText(t, tt.first), loadText(t, tt.standby)
		standby, before := file, len(file.ListOrderKeys())
		standby.InheritOrderKeys(first.ListOrderKeys())

		if got := strings.Join(standby.CompareOrderKeys(first.ListOrderKeys()), " "); got != tt.differing {
			t.Errorf("%q after joining %q differs in %q; want %q", tt.standby, tt.first, got, tt.differing)
		}
		if len(file.ListOrderKeys()) != before {
			t.Errorf("%q: inheriting has changed a copy of the configuration", tt.standby)
		}
	}
}

func TestKeysOfALaterReleaseAreNotInherited(t *testing.T) {
	t.Parallel()
	c := loadText(t, "")
	c.InheritOrderKeys(OrderKeys{"later": []byte("true"), "guard": []byte(`"10%"`), "state": []byte(`"/elsewhere"`)})
	if keys := c.ListOrderKeys(); len(keys) > 0 || c.Guard != defaultGuard || c.State != DefaultState {
		t.Errorf("it has inherited %s, with guard %d and state %s; want nothing", keys, c.Guard, c.State)
	}
}
