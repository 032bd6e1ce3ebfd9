package overlordtest_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"dominion/client"
	"dominion/internal/testing/fleettest"
)

// A tap lies between a client and the overlord's socket.
type tap struct {
	conn  *client.Conn
	close func() error

	mu       sync.Mutex
	requests []string // requests has the method and the route of each.
	bytes    int
	cutAfter int64 // cutAfter is where the next batch or upload is cut, or zero.
}

func newTap(t *testing.T, f *fleettest.Fleet) *tap {
	t.Helper()
	p, state := new(tap), t.TempDir()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(state, client.Socket))
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(f.State, client.Socket))
	}
	server := &http.Server{ErrorLog: log.New(io.Discard, "", 0), Handler: &httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: dial}, Rewrite: p.note,
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}}
	p.close = listener.Close
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })

	if p.conn, err = client.Dial(t.Context(), client.Endpoint{State: state}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.conn.Close() })
	return p
}

func (p *tap) note(r *httputil.ProxyRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.Out.URL.Scheme, r.Out.URL.Host = "http", "overlord"
	if strings.HasSuffix(r.In.URL.Path, "/Status") { // A connection asks once for the overlord's level.
		return
	}
	route := strings.Split(r.In.URL.Path, "/")[3]
	p.requests = append(p.requests, r.In.Method+" "+route)
	if r.Out.Body == nil {
		return
	}

	var body io.Reader = r.Out.Body
	if (route == "batches" || route == "uploads") && p.cutAfter > 0 {
		body = io.MultiReader(io.LimitReader(body, p.cutAfter), iotest.ErrReader(errors.New("cut")))
		p.cutAfter = 0
	}
	r.Out.Body = io.NopCloser(io.TeeReader(body, p))
}

func (p *tap) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += len(b)
	return len(b), nil
}

// send returns the requests and the bytes of an upload.
func (p *tap) send(t *testing.T, dir string, cutAfter int64) (requests string, bytes int) {
	t.Helper()
	p.mu.Lock()
	p.requests, p.bytes, p.cutAfter = nil, 0, cutAfter
	p.mu.Unlock()
	if _, err := p.conn.Send(t.Context(), dir, client.SendOptions{}); err != nil {
		t.Fatal(err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Join(p.requests, ", "), p.bytes
}

func writeRandomFiles(t *testing.T, dir string, files, size int) {
	t.Helper()
	for i := range files {
		content := make([]byte, size)
		rand.Read(content)
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(size, "-", i)), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUploadAsksOnceAndSendsOnlyWhatIsMissing(t *testing.T) {
	t.Parallel()
	p, dir := newTap(t, fleettest.Start(t, fleettest.Config())), t.TempDir()
	for _, step := range []struct {
		name        string
		files, size int
		want        string
		mostBytes   int
	}{
		{"a small copy", 100, 1000, "POST batches", 130_000},
		{"a tree", 6, 300_000, "POST missing, POST batches", 1_950_000},
		{"the same tree", 0, 0, "POST missing", 5000},
		{"one changed file", 1, 300_000, "POST missing, POST batches", 330_000},
	} {
		writeRandomFiles(t, dir, step.files, step.size)
		if got, bytes := p.send(t, dir, 0); got != step.want || bytes > step.mostBytes {
			t.Errorf("%s: %d bytes in %s; want at most %d in %s", step.name, bytes, got, step.mostBytes, step.want)
		}
	}
}

func TestCutBatchResumesInsideItsFile(t *testing.T) {
	t.Parallel()
	const files, size = 4, 1_000_000
	p, dir := newTap(t, fleettest.Start(t, fleettest.Config())), t.TempDir()
	writeRandomFiles(t, dir, files, size)

	// The overlord may not have read all bytes yet when the client asks, so the first file is the one that is cut.
	requests, bytes := p.send(t, dir, size*9/10)
	if !strings.Contains(requests, "PUT uploads") || bytes > files*size+size*3/4 {
		t.Errorf("%d bytes have travelled in %s", bytes, requests)
	}
	if again, _ := p.send(t, dir, 0); again != "POST missing" {
		t.Errorf("the overlord lacks files afterwards: %s", again)
	}
}

func TestRepeatedCommandContinuesTheUploadOfAFile(t *testing.T) {
	const size, cut = 3 << 20, 2 << 20
	f := fleettest.New(t, 0)
	for i, isChanged := range []bool{false, true} {
		p, file, content := newTap(t, f), filepath.Join(t.TempDir(), "file"), make([]byte, size+i)
		write := func() {
			rand.Read(content)
			err := errors.Join(os.WriteFile(file, content, 0o600), os.Chtimes(file, time.Time{}, time.Unix(1, 0)))
			if err != nil {
				t.Fatal(err)
			}
		}
		write()

		p.cutAfter = cut
		ctx, interrupt := context.WithCancel(t.Context())
		_, err := p.conn.Send(ctx, file, client.SendOptions{Retrying: func(error) { interrupt() }})
		interrupt()
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("the first Send = %v; want it to tell of the cut", err)
		}
		if isChanged {
			write()
		}

		again := newTap(t, f)
		_, err = again.conn.Send(t.Context(), file, client.SendOptions{})
		again.mu.Lock()
		if err != nil || (again.bytes >= size) != isChanged {
			t.Errorf("changed: %t; the second Send took %d of %d bytes, %v", isChanged, again.bytes, size, err)
		}
		again.mu.Unlock()
	}
}

func TestCommandsSendTheSameFileAtOnce(t *testing.T) {
	t.Parallel()
	f, dir := fleettest.Start(t, fleettest.Config()), t.TempDir()
	writeRandomFiles(t, dir, 2, 3<<20)
	var commands sync.WaitGroup
	for range 4 {
		commands.Go(func() {
			if _, err := f.Conn.Send(t.Context(), dir, client.SendOptions{}); err != nil {
				t.Error(err)
			}
		})
	}
	commands.Wait()
}

func TestSendDoesNotWaitForAnOverlordThatItNeverReached(t *testing.T) {
	t.Parallel()
	p := newTap(t, fleettest.Start(t, fleettest.Config()))
	if err := p.close(); err != nil {
		t.Fatal(err)
	}
	opt := client.SendOptions{Retrying: func(err error) { t.Fatalf("Send waits after: %v", err) }}
	if _, err := p.conn.Send(t.Context(), t.TempDir(), opt); err == nil {
		t.Error("Send succeeds")
	}
}
