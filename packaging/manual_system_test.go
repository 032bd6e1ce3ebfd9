//go:build system

package packaging_test

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/oldsite"
)

// A reader follows the manual on fresh machines, and types every command as it stands there.
func TestManual(t *testing.T) {
	t.Parallel()
	t.Run("guides", func(t *testing.T) {
		t.Parallel()
		r := newReader(t, "admin", "laptop", "dc1", "web1", "web2", "db1", "spare")
		for _, b := range r.boxes {
			b.Do("env", "-C", r.folder, "sh", "-c", "sh admin.sh "+deb)
		}
		r.read(t, guides())
	})
	t.Run("others", func(t *testing.T) {
		t.Parallel()
		r := newReader(t, "root", "dc1", "web1", "web2", "db1", "laptop", "new", "dc2", "site1", "clone")
		oldsite.New(t, filepath.Join(r.folder, "func-site"))
		ci1 := *r.shells["laptop"]
		ci1.env = append(slices.Clone(ci1.env), "HOME=/srv")
		r.shells["ci1"] = &ci1
		r.read(t, story())
	})
}

func (r *reader) read(t *testing.T, pages []page) {
	t.Helper()
	for _, p := range pages {
		if p.night && !night.On() {
			continue
		}
		began := time.Now()
		if !t.Run(p.path, func(t *testing.T) { r.follow(t, p) }) {
			break // the next pages build on this one
		}
		if p.path == "README.md" {
			t.Logf("figure: the README, from make to the answers of two machines and the demo: %.0f s", time.Since(began).Seconds())
		}
	}
}
