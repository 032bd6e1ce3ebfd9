package overlordtest_test

import (
	"bytes"
	"errors"
	"os"
	"sync"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest"
)

// A file of the operator changes after Send has read its first bytes.
func TestSendChangingFile(t *testing.T) {
	t.Parallel()
	const size = 2 << 20
	f := fleettest.Start(t, fleettest.Config())
	for name, tt := range map[string]struct {
		change     func(dir string) error
		bytes      int64
		unreadable int
	}{
		"grows":         {func(dir string) error { return os.Truncate(dir+"/a", 2*size) }, size + 2, 0},
		"truncated":     {func(dir string) error { return os.Truncate(dir+"/a", 5) }, 5 + 2, 0},
		"overwritten":   {func(dir string) error { return os.WriteFile(dir+"/a", make([]byte, size+5), 0o600) }, size + 5 + 2, 0},
		"next vanishes": {func(dir string) error { return os.Remove(dir + "/b") }, size + 1, 1},
	} {
		dir := t.TempDir()
		for file, content := range map[string][]byte{"/a": bytes.Repeat([]byte(name[:1]), size), "/b": {'b'}, "/c": {'c'}} {
			if err := os.WriteFile(dir+file, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		unreadable, change := 0, sync.OnceValue(func() error { return tt.change(dir) })
		sent, err := f.Conn.Send(t.Context(), dir, client.SendOptions{Progress: func(_, _ int64) { change() }, Unreadable: func(error) { unreadable++ }})
		if err = errors.Join(err, change()); err != nil || sent.Bytes != tt.bytes || unreadable != tt.unreadable {
			t.Errorf("%s: %+v, %v, %d unreadable; want %d bytes, %d unreadable", name, sent, err, unreadable, tt.bytes, tt.unreadable)
		}
	}
}
