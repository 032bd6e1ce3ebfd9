package candidate_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/wire/cluster"
)

// logged restarts the machine with a log, and returns a function that counts a message in it.
func (m *machine) logged() (count func(message string) int) {
	f, err := os.Create(filepath.Join(m.w.t.TempDir(), "log"))
	m.w.must(err)
	m.w.t.Cleanup(func() { m.stop(); f.Close() })
	m.stop()
	m.opt.Log = slog.New(slog.NewTextHandler(f, nil))
	m.start()
	return func(message string) int {
		text, err := os.ReadFile(f.Name())
		m.w.must(err)
		return strings.Count(string(text), message)
	}
}

func withoutMachine(v *version) { v.Candidates, v.key = []string{"n1"}, nil }

func TestVersionIsNotTakenUnlessAllItsFilesAreWritten(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m := w.machine()
	m.good(w.version(2))
	before := string(m.asked().Header)
	rekeyed := w.version(3).change(func(v *version) { v.key, v.KeyDigest = keyTwo, cluster.KeyDigest(keyTwo) })
	for _, tt := range []struct {
		name, file string
		v          *version
	}{
		{"new data", "data-", w.version(3)},
		{"a new key", "key-", rekeyed},
		{"a new signature", "header", w.version(2)},
		{"a removal", "header", w.version(3).change(withoutMachine)},
	} {
		m.FailWrites(tt.file, syscall.ENOSPC)
		r := m.announce(tt.v)
		if !strings.Contains(r.Error, "no space left") || string(r.Header) != before || !r.Serving {
			t.Errorf("%s: %s; want the error, and the former version served", tt.name, m.show(r))
		}
	}
}

func TestRepeatedHeaderNeedsNoDisk(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m, args := w.machine(), w.version(2).args()
	for range 2 {
		if r := m.Take(t.Context(), args, w.pull); r.Error != "" || m.serial(r) != 2 {
			t.Errorf("%s; want serial 2", m.show(r))
		}
		m.FailWrites("", syscall.ENOSPC)
	}
}

func TestLeftoverThatCannotBeRemovedIsOnlyLogged(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m := w.machine()
	count := m.logged()
	if n := count("level="); n > 0 {
		t.Errorf("a machine without cluster data logs %d lines", n)
	}
	w.must(m.dir.WriteFile("cluster/stuck/file", nil))
	m.restart()
	m.good(w.version(2))
	if r := m.announce(w.version(3).change(withoutMachine)); r.Error != "" || r.Serving {
		t.Errorf("removed: %s", m.show(r))
	}
	m.restart()
	for _, message := range []string{
		`"cannot clean up incomplete`, `"cannot remove old cluster data`, `"this machine is no longer a master`,
		`"cannot remove the cluster data and key`, `"cannot remove the cluster data from`,
	} {
		if n := count(message); n != 1 {
			t.Errorf("the log has %s %d times; want once", message, n)
		}
	}
}

func TestRepeatedRefusalIsLoggedOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m := w.machine()
	count := m.logged()
	for _, serial := range []uint64{3, 2, 2, 3, 2} {
		m.announce(w.version(serial))
	}
	if n := count("cluster data not accepted"); n != 2 {
		t.Errorf("%d refusals are logged; want one after each accepted version", n)
	}
}

func TestNewVersionWithTheSameKeyKeepsTheSocket(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m := w.machine()
	count := m.logged()
	m.good(w.version(2))
	m.good(w.version(3))
	m.stop()
	if n := count("answering confd queries"); n != 1 {
		t.Errorf("the socket was opened %d times; want once", n)
	}
}

func TestCandidateNeedsNoLog(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	m := w.machine()
	m.opt.Log = nil
	m.restart()
	m.good(w.version(2))
}
