//go:build system

package confddata

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/testing/fleettest/smalldisk"
)

// A full disk changes nothing, and says so; afterwards it goes on.
func TestClusterOnFullDisk(t *testing.T) {
	t.Parallel()
	dir := smalldisk.New(t, "4m")
	l := openAt(t, filepath.Join(dir, "state"))
	defer func() { l.shut() }()
	l.enrol("web1")
	l.candidate(t, "web1")
	before := l.current()
	ballast := filepath.Join(dir, "ballast")
	f, err := os.Create(ballast)
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	f.Close()
	var failed error
	for range 1000 { // the log of the database has some room left in it
		if _, failed = l.RotateKey(root(t), &apipb.ClusterRotateKeyRequest{}); failed != nil {
			break
		}
		before = l.current()
	}
	if call.CodeOf(failed) != call.Unavailable || !strings.Contains(failed.Error(), "is full") || l.current() != before {
		t.Fatalf("on a full disk: %v", failed)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	if n := done(t, l.RotateKey, &apipb.ClusterRotateKeyRequest{}); n != before.serial+1 {
		t.Errorf("serial %d after %d", n, before.serial)
	}
}
