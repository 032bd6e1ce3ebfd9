package core

import (
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

var noPin = "sha256:" + strings.Repeat("ab", 32)

func TestOpenParent(t *testing.T) {
	t.Parallel()
	at := func(addr, pin string) settings.Config { return settings.Config{Parent: addr, Pin: pin} }
	other := "sha256:" + strings.Repeat("cd", 32)
	for _, tt := range []struct {
		name   string
		before string // file that is there; empty: none
		first  *settings.Config
		cfg    settings.Config
		want   string // address; empty: there is no parent
		err    string
	}{
		{name: "an overlord of its own", cfg: settings.Config{}},
		{name: "a fresh directory", cfg: at("a:1", noPin), want: "a:1"},
		{name: "an old root", before: statedir.RootKey, cfg: at("a:1", noPin), err: "--parent requires an unused " +
			"directory"},
		{name: "half an old root", before: statedir.RootCert, cfg: at("a:1", noPin), err: "--parent requires an " +
			"unused directory"},
		{name: "an old store", before: statedir.Store, cfg: at("a:1", noPin), err: "store.db"},
		{name: "an old log key", before: statedir.LogKey, cfg: at("a:1", noPin), err: "log.key"},
		{name: "started again without flags", first: new(at("a:1", noPin)), cfg: settings.Config{}, want: "a:1"},
		{name: "started again with the same flags", first: new(at("a:1", noPin)), before: statedir.TLSKey, cfg: at("a:1", noPin), want: "a:1"},
		{name: "the parent has moved", first: new(at("a:1", noPin)), cfg: at("b:2", noPin), want: "b:2"},
		{name: "another fleet", first: new(at("a:1", noPin)), cfg: at("a:1", other), err: "with the pin " + noPin},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			if tt.first != nil {
				if _, err := OpenParent(dir, *tt.first); err != nil {
					t.Fatal(err)
				}
			}
			if tt.before != "" {
				if err := dir.WriteFile(tt.before, []byte("x")); err != nil {
					t.Fatal(err)
				}
			}
			p, err := OpenParent(dir, tt.cfg)
			switch {
			case tt.err != "":
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Errorf("openParent = %v; want %q", err, tt.err)
				}
			case err != nil:
				t.Error(err)
			case tt.want == "":
				if p != nil {
					t.Errorf("openParent = %+v; want none", p)
				}
			case p == nil || p.Address != tt.want || p.Pin != noPin:
				t.Errorf("openParent = %+v; want %s", p, tt.want)
			}
		})
	}
}
