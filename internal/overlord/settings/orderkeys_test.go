package settings

import (
	"os"
	"path/filepath"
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
