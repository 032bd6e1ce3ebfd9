package provision

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

// newOldBench is a bench that speaks the old protocol, with a node n0000 that is
// approved and was heard of from 127.0.0.1.
func newOldBench(t testing.TB, change func(*Config)) *bench {
	t.Helper()
	b := newBench(t, func(c *Config) {
		c.Legacy = &Legacy{
			Neighbour: func(netip.Addr) (string, bool) { return "", false },
			Enrolled:  func(string) bool { return false },
		}
		if change != nil {
			change(c)
		}
	})
	if _, err := b.Add(t.Context(), "operator/alice", Spec{HWAddr: macA, Enabled: true}); err != nil {
		t.Fatal(err)
	}
	n := b.node("n0000")
	n.Addr, n.Contact = netip.MustParseAddr("127.0.0.1"), b.now
	b.m.nodes["n0000"] = n
	return b
}

// put writes a file below the directory of files.
func (b *bench) put(name string, text []byte) {
	b.t.Helper()
	path := filepath.Join(b.cfg.Statedir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile(path, text, 0o644); err != nil {
		b.t.Fatal(err)
	}
}
