package download

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/place"
	"dominion/module"
)

// bench is a machine, and an overlord that inspects the destination's folder before each piece that it sends.
type bench struct {
	t       *testing.T
	folder  string
	content []byte
	stage   *Stage
	free    int64
	unnamed bool

	serve    func(offset int64) io.Reader // serve answers one request.
	requests int
	sent     int
}

type machine struct{ staged, unnamed, oneMount bool }

var machines = map[string]machine{
	"stage and O_TMPFILE": {true, true, false}, "stage": {staged: true}, "O_TMPFILE": {unnamed: true}, "neither": {},
	"one mount": {true, true, true},
}

func newBench(t *testing.T, m machine, size int) *bench {
	b := &bench{t: t, folder: t.TempDir(), content: make([]byte, size), unnamed: m.unnamed, free: 100 << 20}
	rand.NewChaCha8([32]byte{}).Read(b.content)
	if m.staged {
		b.free = 1 << 40
	}
	b.stage = NewStage(filepath.Join(t.TempDir(), "incoming"))
	b.stage.getFree = func(string) (int64, int64, bool) { return b.free, 0, true }
	if !m.oneMount {
		b.stage.link = func(*os.File, int, string) error { return syscall.EXDEV }
	}
	b.serve = b.serveHonestly
	return b
}

func (b *bench) serveHonestly(offset int64) io.Reader { return bytes.NewReader(b.content[offset:]) }

// forge returns the content with one wrong byte.
func (b *bench) forge(at int) []byte {
	wrong := bytes.Clone(b.content)
	wrong[at]++
	return wrong
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

// stallAfter sends some bytes, and then nothing until the call's time is over.
func stallAfter(some []byte, timeOut func()) io.Reader {
	return io.MultiReader(bytes.NewReader(some), readFunc(func([]byte) (int, error) {
		timeOut()
		return 0, io.ErrClosedPipe
	}))
}

// inspect fails for a file in the destination's folder that is not a beginning of the signed content.
func (b *bench) inspect() {
	for _, path := range b.list(b.folder) {
		if got, _ := os.ReadFile(path); !bytes.HasPrefix(b.content, got) {
			b.t.Fatalf("%s shows %d bytes that nobody has signed", path, len(got))
		}
	}
}

func (b *bench) list(dir string) []string {
	paths, _ := filepath.Glob(dir + "/*")
	return paths
}

func (b *bench) copy(ctx context.Context) error {
	source, _ := NewSource(&module.Env{Blob: func(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
		b.requests++
		answer := b.serve(offset)
		return io.NopCloser(readFunc(func(p []byte) (int, error) {
			b.inspect()
			n, err := answer.Read(p)
			b.sent += n
			return n, err
		})), nil
	}})
	if !b.unnamed {
		source.createUnnamed = func(*place.Place) (*place.Draft, error) { return nil, errors.ErrUnsupported }
	}
	at, err := place.Open(b.folder + "/file")
	if err != nil {
		b.t.Fatal(err)
	}
	defer at.Close()

	b.requests, b.sent = 0, 0
	entry := &blob.Entry{Size: int64(len(b.content)), Digest: new(blob.Digest(sha256.Sum256(b.content)))}
	draft, err := source.WriteDraft(WithStage(ctx, b.stage), at, entry, func(int64) {})
	if err != nil {
		return err
	}
	return draft.Commit(place.As{})
}

// wantArrival copies, and wants the file and nothing else on the machine.
func (b *bench) wantArrival() {
	b.t.Helper()
	err := b.copy(b.t.Context())
	got, _ := os.ReadFile(b.folder + "/file")
	if all := slices.Concat(b.list(b.folder), b.list(b.stage.dir)); err != nil || !bytes.Equal(got, b.content) || len(all) != 1 {
		b.t.Errorf("the copy gives %v and %d of %d bytes; the machine has %q", err, len(got), len(b.content), all)
	}
}

const someSize = 2*blockSize + 1000

func TestUnverifiedBytesNeverGetAName(t *testing.T) {
	lies := map[string]func(b *bench, timeOut func()) io.Reader{
		"wrong start": func(b *bench, _ func()) io.Reader { return bytes.NewReader(b.forge(0)) },
		"wrong end":   func(b *bench, _ func()) io.Reader { return bytes.NewReader(b.forge(someSize - 1)) },
		"long":        func(b *bench, _ func()) io.Reader { return bytes.NewReader(append([]byte("#"), b.content...)) },
		"stalled":     func(b *bench, timeOut func()) io.Reader { return stallAfter(b.forge(0)[:1000], timeOut) },
		"short": func(b *bench, _ func()) io.Reader {
			b.serve = func(int64) io.Reader {
				return readFunc(func([]byte) (int, error) { return 0, call.Errorf(call.NotFound, "gone") })
			}
			return bytes.NewReader(b.forge(0)[:blockSize+1])
		},
	}
	for kind, m := range machines {
		for name, lie := range lies {
			t.Run(kind+"/"+name, func(t *testing.T) {
				b := newBench(t, m, someSize)
				ctx, timeOut := context.WithCancel(t.Context())
				defer timeOut()
				b.serve = func(int64) io.Reader {
					if m == (machine{}) && b.requests == 1 { // The first of two passes writes nothing.
						return b.serveHonestly(0)
					}
					return lie(b, timeOut)
				}
				if err := b.copy(ctx); err == nil || len(b.list(b.folder)) > 0 {
					t.Errorf("the copy gives %v, and leaves %q", err, b.list(b.folder))
				}

				b.serve = b.serveHonestly
				b.wantArrival()
			})
		}
	}
}

func TestFirstOfTwoPassesRefusesWrongBytes(t *testing.T) {
	b := newBench(t, machine{}, someSize)
	b.serve = func(int64) io.Reader { return bytes.NewReader(b.forge(5)) }
	if err := b.copy(t.Context()); !errors.Is(err, ErrMismatch) || b.requests != 1 {
		t.Errorf("the copy gives %v after %d requests; want a mismatch after one", err, b.requests)
	}
}

func TestCutConnectionsCostNoBytes(t *testing.T) {
	for kind, m := range machines {
		for _, size := range []int{someSize, 2 * blockSize} {
			b, want := newBench(t, m, size), size
			if m == (machine{}) {
				want *= 2
			}
			b.serve = func(offset int64) io.Reader { return io.LimitReader(b.serveHonestly(offset), 700_001) }
			b.wantArrival()
			if b.sent != want {
				t.Errorf("%s: %d bytes were sent; want %d", kind, b.sent, want)
			}
		}
	}
}

// interrupt leaves a part with the first block.
func (b *bench) interrupt() {
	ctx, timeOut := context.WithCancel(b.t.Context())
	defer timeOut()
	b.serve = func(int64) io.Reader { return stallAfter(b.content[:blockSize], timeOut) }
	if err := b.copy(ctx); !errors.Is(err, context.Canceled) {
		b.t.Fatalf("the interrupted copy gives %v", err)
	}
	b.serve = b.serveHonestly
}

func TestLaterCallResumesFromThePart(t *testing.T) {
	for _, kind := range []string{"stage", "stage and O_TMPFILE", "one mount"} {
		b := newBench(t, machines[kind], someSize)
		b.interrupt()
		b.wantArrival()
		if b.sent != someSize-blockSize {
			t.Errorf("%s: %d bytes were sent; want %d", kind, b.sent, someSize-blockSize)
		}
	}
}

func TestPartAndCopyAreOneFileOnOneMount(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: this kernel has no O_TMPFILE")
	}
	b := newBench(t, machines["one mount"], someSize)
	var part os.FileInfo
	b.serve = func(offset int64) io.Reader {
		part, _ = os.Stat(b.list(b.stage.dir)[0])
		return b.serveHonestly(offset)
	}
	b.wantArrival()
	if file, _ := os.Stat(b.folder + "/file"); !os.SameFile(part, file) {
		t.Error("the bytes were written to two files")
	}
}

func TestPartWithASecondNameGetsNoBytes(t *testing.T) {
	b := newBench(t, machines["one mount"], someSize)
	b.interrupt()
	if err := os.Link(b.list(b.stage.dir)[0], b.folder+"/file"); err != nil {
		t.Fatal(err)
	}
	b.serve = func(offset int64) io.Reader { return bytes.NewReader(b.forge(blockSize)[offset:]) }
	if err := b.copy(t.Context()); !errors.Is(err, ErrMismatch) {
		t.Errorf("the copy gives %v; want a mismatch", err)
	}
	b.inspect()
}

func TestPartGivesWayWhenTheStateDirectoryFills(t *testing.T) {
	for _, unnamed := range []bool{true, false} {
		b := newBench(t, machine{staged: true, unnamed: unnamed}, checkEvery+3*bufferSize)
		b.serve = func(offset int64) io.Reader {
			b.free = Reserve - 1
			last := readFunc(func([]byte) (int, error) {
				if parts := b.list(b.stage.dir); len(parts) > 0 {
					t.Errorf("O_TMPFILE %v: the full disk still has %q", unnamed, parts)
				}
				return 0, io.EOF
			})
			end := len(b.content) - 1
			return io.MultiReader(bytes.NewReader(b.content[offset:end]), last, bytes.NewReader(b.content[end:]))
		}
		b.wantArrival()
	}
}

func TestAbandonedPartExpires(t *testing.T) {
	b := newBench(t, machines["one mount"], someSize)
	b.interrupt()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	b.stage.Run(ended)
	parts := b.list(b.stage.dir)
	if len(parts) != 1 {
		t.Fatalf("the stage has %q; want the fresh part", parts)
	}

	os.Chtimes(parts[0], time.Time{}, time.Now().Add(-keepFor-time.Minute))
	b.stage.Run(ended)
	if left := b.list(b.stage.dir); len(left) > 0 {
		t.Errorf("the stage still has %q", left)
	}
}
