package download

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyAbandonedLeftoversAreRemoved(t *testing.T) {
	const part, inUse = ".dominion-copy-0123456789abcdef.part", ".dominion-copy-ffffffffffffffff.part"
	draft := ".dominion-" + strings.Repeat("a", 26)
	others := []string{".dominion-0123456789abcdef.part", inUse, ".dominion-notes", "file"}
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for _, name := range append(others, part, draft) {
		f, err := root.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		root.Chtimes(name, time.Time{}, time.Unix(1, 0))
		if name == inUse {
			unix.Flock(int(f.Fd()), unix.LOCK_EX)
		}
	}

	for _, c := range []struct {
		after time.Duration
		want  []string
	}{{0, append(others, draft)}, {2 * draftLife, others}} {
		removeLeftovers(root, time.Now().Add(c.after))
		got, _ := filepath.Glob(root.Name() + "/*")
		for i := range got {
			got[i] = filepath.Base(got[i])
		}
		if !slices.Equal(got, slices.Sorted(slices.Values(c.want))) {
			t.Errorf("after %v the folder has %q; want %q", c.after, got, c.want)
		}
	}
}
