package settings

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// readText returns the configuration that a daemon would have with the given file.
func readText(t *testing.T, text string) (Config, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "overlord.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := LoadConfig(path)
	if err != nil {
		return c, err
	}
	return c.WithDefaults()
}

func loadText(t *testing.T, text string) Config {
	t.Helper()
	c, err := readText(t, text)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return c
}

func TestSwitchesAreAcceptedOnlyIfTrue(t *testing.T) {
	t.Parallel()
	for key, step := range map[string]string{
		"one_fleet": "--delegate=false", "delegate": "--delegate=false", "delegate_views": "--delegate=false",
		"live_map": "--map FILE", "strict_orders": "--force",
	} {
		loadText(t, key+": true")
		loadText(t, key+":")
		for _, text := range []string{key + ": false", key + ": off", "<<: {" + key + ": false}"} {
			_, err := readText(t, text)
			if err == nil || !strings.HasPrefix(err.Error(), key+": false") || !strings.Contains(err.Error(), step) {
				t.Errorf("%q: %v; want an error that names the key and %s", text, err, step)
			}
		}
	}
}

func TestHostInheritsDelegateOnlyIfItIsWrittenAsTrue(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		`{}`:                  false,
		`{"one_fleet": true}`: false,
		`{"delegate": true}`:  true,
		`{"delegate": false, "one_fleet": false, "strict_orders": false, "live_map": false}`: false,
	} {
		var keys OrderKeys
		if err := json.Unmarshal([]byte(text), &keys); err != nil {
			t.Fatal(err)
		}
		c := loadText(t, "")
		c.InheritOrderKeys(keys)
		if err := c.Check(); err != nil || c.Delegate != want {
			t.Errorf("after inheriting %s, delegate is %t, %v; want %t", text, c.Delegate, err, want)
		}
	}
}

func TestHostInheritsOnlyKeysThatItDoesNotWrite(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ first, standby, differing string }{
		{first: "one_fleet: true\nstrict_orders: true\nguard: 7"},
		{first: "delegate: true\ndelegate_views: true\nlive_map: true"},
		{first: "guard: 100", standby: "one_fleet: true"},
		{first: "guard: 7", standby: "guard: 100", differing: "guard"},
		{standby: "delegate: true\nguard: 7", differing: "delegate guard"},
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
	if keys := c.ListOrderKeys(); keys["later"] != nil || c.Guard != defaultGuard || c.State != DefaultState {
		t.Errorf("it has inherited %s, with guard %d and state %s; want nothing", keys, c.Guard, c.State)
	}
}
