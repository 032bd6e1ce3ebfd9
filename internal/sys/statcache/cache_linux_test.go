package statcache

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/night"
)

func newCache(t *testing.T) *Cache {
	c := New()
	t.Cleanup(c.Close)
	return c
}

// checkStat compares the cache with the file system, by the fields that a stamp has.
func checkStat(t *testing.T, c *Cache, path, after string) {
	t.Helper()
	var want syscall.Stat_t
	_ = syscall.Stat(path, &want)
	if got := c.Stat(path); got.Ino != want.Ino || got.Size != want.Size || got.Ctim != want.Ctim {
		t.Fatalf("after %s, Stat(%s) = %+v; want %+v", after, path, got, want)
	}
}

func TestCacheAgreesWithTheFileSystemAfterRandomChanges(t *testing.T) {
	dir, c := t.TempDir(), newCache(t)
	var paths []string
	for _, name := range []string{"a", "b", "a/a", "a/b", "b/a", "b/b", "a/a/a", "a/b/a", "b/a/b"} {
		paths = append(paths, filepath.Join(dir, name))
	}
	random := rand.New(rand.NewPCG(night.Seed(t), 0))

	for step := range 3000 {
		one, other := paths[random.IntN(len(paths))], paths[random.IntN(len(paths))]
		kind := random.IntN(10)
		switch kind { // Many of these fail, and change nothing.
		case 0, 1:
			_ = os.Mkdir(one, 0o700)
		case 2:
			_ = os.WriteFile(one, make([]byte, step), 0o600)
		case 3:
			_ = os.Truncate(one, int64(step))
		case 4:
			_ = os.Chmod(one, 0o700|os.FileMode(step&7))
		case 5:
			_ = os.Rename(one, other)
		case 6:
			_ = os.Link(one, other)
		case 7:
			_ = os.Symlink(one, other)
		case 8:
			_ = os.Symlink([]string{"a", "b", "./b/../a", "a/b"}[step%4], other)
		case 9:
			_ = os.RemoveAll(one)
		}

		c.Refresh()
		for _, path := range paths {
			checkStat(t, c, path, fmt.Sprintf("step %d, of kind %d on %s and %s", step, kind, one, other))
		}
	}
}

func TestResultIsRememberedUntilItsOwnEvent(t *testing.T) {
	dir, c := t.TempDir(), newCache(t)
	file := filepath.Join(dir, "file")
	if _, ok := c.watchPath(file); !ok { // Such a folder, as in a container, is never remembered.
		c.Stat(file)
		if c.stats[file] != nil {
			t.Error("a file that cannot be watched is remembered")
		}
		return
	}

	for range 100 { // Events in the folders above, which other tests cause, must not drop it either.
		c.Stat(file)
		_ = os.WriteFile(file+".other", nil, 0o600)
		_ = os.Remove(file + ".other")
		if c.Refresh(); c.stats[file] == nil {
			t.Fatal("a change of another file dropped the result")
		}
	}
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil || c.Stat(file).Size != 0 {
		t.Errorf("before Refresh the cache asked the file system, or the write failed: %v", err)
	}
	c.Clear()
	checkStat(t, c, file, "Clear")
}

func TestFilesThatInotifyCannotWatchAreNeverRemembered(t *testing.T) {
	c := newCache(t)
	for _, path := range []string{"/proc/self/status", os.DevNull, "relative"} {
		if c.Stat(path); c.stats[path] != nil {
			t.Errorf("%s is remembered", path)
		}
	}

	c.Close()
	c.Refresh()
	file := filepath.Join(t.TempDir(), "file")
	c.Stat(file)
	_ = os.WriteFile(file, []byte("x"), 0o600)
	checkStat(t, c, file, "Close")
}
