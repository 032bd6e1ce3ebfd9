package place

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"dominion/internal/sys/turn"
)

// makeLinkedTree returns a directory with v1/, v2/, and the link current to v1.
func makeLinkedTree(t *testing.T) string {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	err = errors.Join(err, os.Chmod(dir, 0o700), os.Chmod(filepath.Dir(dir), 0o700),
		os.Mkdir(dir+"/v1", 0o700), os.Mkdir(dir+"/v2", 0o700), os.Symlink("v1", dir+"/current"))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func enterCall(ctx context.Context, table *turn.Table) context.Context {
	return table.Enter(ctx, &turn.Call{OnWait: func(string) {}, MayGoOn: func() error { return nil }})
}

func TestSpellingsOfOnePathShareALock(t *testing.T) {
	dir := makeLinkedTree(t)
	for _, c := range []struct {
		name, held, wanted string
		open               func(string) (*Place, error)
		waits              bool
	}{
		{"dots and slashes", "/v1/f", "//v2/../v1/./f", Follow, true},
		{"link on the way", "/v1/f", "/current/f", Open, true},
		{"link that is followed", "/v1/f", "/current", Follow, true},
		{"the link itself", "/v1/f", "/current", Open, false},
		{"neighbour", "/v1/f", "/v1/g", Follow, false},
		{"same missing parent", "/v1/new/a", "/current/new/b/c", Follow, true},
		{"other missing parent", "/v1/new/a", "/v1/other/a", Follow, false},
	} {
		var table turn.Table
		if _, err := Lock(enterCall(t.Context(), &table), dir+c.held, Follow); err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(enterCall(t.Context(), &table))
		cancel()
		if _, err := Lock(ctx, dir+c.wanted, c.open); (err != nil) != c.waits {
			t.Errorf("%s: Lock = %v; want a wait: %t", c.name, err, c.waits)
		}
	}
}

func TestLockFollowsALinkThatChangesDuringTheWait(t *testing.T) {
	dir := makeLinkedTree(t)
	synctest.Test(t, func(t *testing.T) {
		var table turn.Table
		unlock, _ := Lock(enterCall(t.Context(), &table), dir, Follow)
		waiter := enterCall(t.Context(), &table)
		go func() {
			if _, err := Lock(waiter, dir+"/current/f", Follow); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()

		if err := errors.Join(os.Remove(dir+"/current"), os.Symlink("v2", dir+"/current")); err != nil {
			t.Error(err)
		}
		unlock()
		synctest.Wait()

		ctx, cancel := context.WithCancel(enterCall(t.Context(), &table))
		cancel()
		_, oldErr := Lock(ctx, dir+"/v1/f", Follow)
		if _, newErr := Lock(ctx, dir+"/v2/f", Follow); oldErr != nil || newErr == nil {
			t.Errorf("Lock = %v for the old target, and %v for the new one; want only the new one taken", oldErr, newErr)
		}
	})
}
