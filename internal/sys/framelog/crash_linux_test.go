package framelog_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/audit"
	"dominion/call"
	"dominion/internal/work/journal"
)

// openLog is what both logs have in common.
type openLog struct {
	add     func() error
	count   func() int
	repairs []string
	close   func() error
}

var logs = map[string]func(t *testing.T, dir string) openLog{
	"journal": func(t *testing.T, dir string) openLog {
		j, err := journal.Open(dir, journal.Options{})
		must(t, err)
		add := func() error {
			now := time.Now()
			job := call.NewJobID(now)
			if err := j.Receive(job, now.Add(time.Hour), "dc1", "test.touch", now); err != nil {
				return err
			}
			return j.Start(job)
		}
		return openLog{add: add, count: j.Len, repairs: j.Notes(), close: j.Close}
	},
	"00000000000000000000.log": func(t *testing.T, dir string) openLog {
		l, err := audit.OpenFileLog(dir, audit.FileLogOptions{SetAside: true})
		must(t, err)
		add := func() error {
			_, err := l.Append(&audit.MinionRecord{TimeMs: 1, Method: "test.touch"})
			return err
		}
		return openLog{add: add, count: func() int { return int(l.Size()) }, repairs: l.Notes(), close: l.Close}
	},
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// forEachLog runs a test on a closed log of three records. ends has the size of its file after each of them.
func forEachLog(t *testing.T, test func(t *testing.T, open func() openLog, file string, ends []int)) {
	for name, openIn := range logs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			file, l := filepath.Join(dir, name), openIn(t, dir)
			var ends []int
			for range 3 {
				must(t, l.add())
				ends = append(ends, len(readFile(t, file)))
			}
			must(t, l.close())
			test(t, func() openLog { return openIn(t, dir) }, file, ends)
		})
	}
}

func readFile(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	must(t, err)
	return b
}

func TestTornWriteLosesOnlyItsOwnRecord(t *testing.T) {
	forEachLog(t, func(t *testing.T, open func() openLog, file string, ends []int) {
		whole := readFile(t, file)
		for cut := ends[1] + 1; cut < ends[2]; cut++ {
			for _, rubbish := range [][]byte{nil, bytes.Repeat([]byte{0xd0}, 200)} {
				torn := append(bytes.Clone(whole[:cut]), rubbish...)
				if bytes.HasPrefix(torn, whole) {
					continue // The rubbish happens to be the missing byte.
				}
				must(t, os.WriteFile(file, torn, 0o600))
				l := open()
				if l.count() != 2 || len(l.repairs) != 1 || !strings.Contains(l.repairs[0], "torn") {
					t.Fatalf("a cut at byte %d leaves %d records and the repairs %q", cut, l.count(), l.repairs)
				}
				must(t, errors.Join(l.add(), l.close()))

				l = open()
				if l.count() != 3 || len(l.repairs) > 0 {
					t.Fatalf("after a cut at byte %d, a new record gives %d and the repairs %q", cut, l.count(), l.repairs)
				}
				must(t, l.close())
			}
		}
	})
}

func TestDamageThatNoCrashExplainsIsKeptAside(t *testing.T) {
	forEachLog(t, func(t *testing.T, open func() openLog, file string, ends []int) {
		whole := readFile(t, file)
		flipped := bytes.Clone(whole)
		flipped[ends[1]-1] ^= 1
		for what, content := range map[string][]byte{
			"a bad frame before a good one": flipped,
			"more noise than a frame":       append(whole, make([]byte, 4<<20)...),
		} {
			must(t, os.WriteFile(file, content, 0o600))
			l := open()
			if l.count() != 0 || len(l.repairs) != 1 || !strings.Contains(l.repairs[0], "damaged-") {
				t.Errorf("%s leaves %d records and the repairs %q", what, l.count(), l.repairs)
			}
			must(t, l.close())
			time.Sleep(2 * time.Millisecond) // The name of what is kept has the time.
		}
	})
}

func TestFailedSyncStopsAllWritesUntilTheNextStart(t *testing.T) {
	forEachLog(t, func(t *testing.T, open func() openLog, file string, _ []int) {
		for _, device := range []string{"/dev/null", "/dev/full"} { // One cannot be synced, and the other not be cut.
			l := open()
			mend := divertWrites(t, file, device)
			first := l.add()
			mend()
			for _, err := range []error{first, l.add()} {
				if call.CodeOf(err) != call.Unavailable || !strings.Contains(err.Error(), "restart the agent") {
					t.Errorf("after a write to %s, the error is %v; want one that asks for a restart", device, err)
				}
			}
			must(t, l.close())

			l = open()
			if l.count() != 3 || len(l.repairs) > 0 {
				t.Errorf("a write to %s leaves %d records and the repairs %q", device, l.count(), l.repairs)
			}
			must(t, l.close())
		}
	})
}

// divertWrites puts a device in the place of this process's descriptor of a file.
func divertWrites(t *testing.T, file, device string) (mend func()) {
	t.Helper()
	links, err := filepath.Glob("/proc/self/fd/*")
	must(t, err)
	for _, link := range links {
		if target, _ := os.Readlink(link); target != file {
			continue
		}
		fd, _ := strconv.Atoi(filepath.Base(link))
		saved, err := unix.Dup(fd)
		must(t, err)
		other, err := unix.Open(device, unix.O_RDWR, 0)
		must(t, err)
		must(t, errors.Join(unix.Dup3(other, fd, 0), unix.Close(other)))
		return func() { must(t, errors.Join(unix.Dup3(saved, fd, 0), unix.Close(saved))) }
	}
	t.Fatalf("%s is not open", file)
	return nil
}
