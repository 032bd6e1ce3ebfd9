package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/serving"
	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/wire/compress"
)

// reachHandler serves h with the overlord's limits, and returns a client that reaches it over link.
func reachHandler(t *testing.T, link *delay.Link, h http.Handler) *http.Client {
	t.Helper()
	server := httptest.NewUnstartedServer(h)
	server.Config.Protocols, server.Config.HTTP2 = new(http.Protocols), serving.HTTP2()
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)

	address := link.To(server.Listener.Addr().String())
	dial := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", address) }
	shared := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
	shared.Protocols.SetUnencryptedHTTP2(true)
	shared.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }
	uploads := newUploads(dial)
	uploads.transport.Load().DialContext = uploads.transport.Load().DialTLSContext // This server has no TLS.
	return &http.Client{Transport: &transports{newest: shared, uploads: uploads}}
}

// put uploads data of a length that the transport does not know, and returns the answer.
func put(ctx context.Context, c *http.Client, data []byte) (string, error) {
	if _, err := requestFile(ctx, c, http.MethodGet, nil); err != nil { // A sender first asks what is missing.
		return "", err
	}
	return requestFile(ctx, c, http.MethodPut, io.MultiReader(bytes.NewReader(data)))
}

func requestFile(ctx context.Context, c *http.Client, method string, body io.Reader) (string, error) {
	r, err := http.NewRequestWithContext(ctx, method, "http://overlord"+pathFiles+"x", body)
	if err != nil {
		return "", err
	}
	resp, err := c.Do(r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	return string(answer), err
}

func makeNoise(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}

func TestOnlyLargeUploadsToANewOverlordTakeAConnection(t *testing.T) {
	t.Parallel()
	data := makeNoise(largeUpload + 100_000)
	var check http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		got, _ := io.ReadAll(r.Body)
		if len(got) > 0 && bytes.HasPrefix(data, got) && w.Header().Get("Content-Type") == "text/plain" {
			_, _ = io.WriteString(w, r.Proto)
		}
	})
	for _, c := range []struct {
		h           http.Handler
		size        int
		want        string
		connections int
	}{
		{serving.WithArrivals(check), len(data), "HTTP/1.1", 2},
		{serving.WithArrivals(check), largeUpload - 1, "HTTP/2.0", 1},
		{check, len(data), "HTTP/2.0", 1},
	} {
		link := delay.New(t)
		client := reachHandler(t, link, c.h)
		if got, err := put(t.Context(), client, data[:c.size]); got != c.want || err != nil {
			t.Errorf("%d bytes came by %q, %v; want %s", c.size, got, err, c.want)
		}
		if got := link.Counts().Connections; got != c.connections {
			t.Errorf("%d bytes by %s took %d connections; want %d", c.size, c.want, got, c.connections)
		}
	}
}

func TestUploadFillsALongLinkButNotTheQueueOfAThinOne(t *testing.T) {
	t.Parallel()
	discard := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })
	for _, c := range []struct {
		megabits    float64
		size        int
		least, most int64
	}{{0, 6 << 20, 2 * serving.StrangerWindow, 6 << 20}, {10, 2 << 20, 0, 700_000}} {
		data, peak := makeNoise(c.size), int64(-1)
		for try := 0; try < 5 && (peak < c.least || peak > c.most); try++ { // A busy host disturbs the measurement.
			link := delay.New(t)
			link.Set(100*time.Millisecond, c.megabits)
			if _, err := put(t.Context(), reachHandler(t, link, serving.WithArrivals(discard)), data); err != nil {
				t.Fatal(err)
			}
			peak = link.Counts().PeakUp
		}
		if peak < c.least || peak > c.most {
			t.Errorf("at %g Mbit/s, %d bytes were in flight; want %d to %d", c.megabits, peak, c.least, c.most)
		}
	}
}

// Each of these happens while the upload waits for a report that will not come.
func TestPacedUploadEndsAtOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end  func(w http.ResponseWriter, interrupt func())
		want string
	}{
		"a refusal":      {func(w http.ResponseWriter, _ func()) { _, _ = io.WriteString(w, "no room") }, "no room"},
		"a break":        {func(http.ResponseWriter, func()) { panic(http.ErrAbortHandler) }, "error"},
		"Ctrl-C":         {func(_ http.ResponseWriter, interrupt func()) { interrupt() }, "context canceled"},
		"a false report": {func(w http.ResponseWriter, _ func()) { w.WriteHeader(http.StatusProcessing) }, "error"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			interrupt := func() {
				cancel()
				<-t.Context().Done() // A handler that returns would answer, and that answer could come first.
			}
			h := serving.WithArrivals(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPut {
					c.end(w, interrupt)
				}
			}))

			got, err := put(ctx, reachHandler(t, delay.New(t), h), make([]byte, largeUpload))
			if err != nil {
				got = "error: " + err.Error()
			}
			if !strings.Contains(got, c.want) || strings.Contains(got, "stopped responding") {
				t.Errorf("the upload ended with %q; want %q", got, c.want)
			}
		})
	}
}

func TestNearOverlordIsNotAskedToCompress(t *testing.T) {
	t.Parallel()
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Asked", r.Header.Get("Accept-Encoding")+r.Header.Get("Connect-Accept-Encoding"))
	})
	for roundTrip, want := range map[time.Duration]string{time.Millisecond: "", time.Second: compress.MessageEncoding} {
		for _, header := range []string{"Accept-Encoding", "Connect-Accept-Encoding"} {
			c := reachHandler(t, delay.New(t), echo)
			c.Transport.(*transports).distance.last.Store(int64(roundTrip))
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://overlord/", nil)
			r.Header.Set(header, compress.MessageEncoding)
			resp, err := c.Transport.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if got := resp.Header.Get("Asked"); got != want {
				t.Errorf("at %s, %s is %q; want %q", roundTrip, header, got, want)
			}
		}
	}
}
