package client

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"dominion/internal/wire/compress"
	"dominion/internal/wire/pace"
)

// nearRoundTrip is the time below which an overlord is so near that compressed answers would take longer.
const nearRoundTrip = 10 * time.Millisecond

// distance estimates the round trip to the overlord from above, by its handshakes and answers.
type distance struct {
	last atomic.Int64 // last is the shortest time since the newest connection was made; zero: there is none.
}

// timeDials makes each new connection of tr begin the estimate anew.
func (d *distance) timeDials(tr *http.Transport) {
	dial := tr.DialTLSContext
	tr.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		began := time.Now()
		conn, err := dial(ctx, network, address)
		if err == nil {
			d.last.Store(int64(time.Since(began) / 2)) // TCP and TLS take one round trip each.
		}
		return conn, err
	}
}

func (d *distance) noteAnswer(took time.Duration) {
	if last := d.last.Load(); int64(took) < last {
		d.last.CompareAndSwap(last, int64(took)) // If it fails, another sample has come.
	}
}

func (d *distance) isNear() bool {
	last := time.Duration(d.last.Load())
	return last > 0 && last < nearRoundTrip
}

// acceptCompressedAnswers lets the overlord compress messages of 4 KiB or more.
func acceptCompressedAnswers() connect.ClientOption {
	return connect.WithAcceptCompression(compress.MessageEncoding,
		func() connect.Decompressor { return &compress.MessageReader{Limit: maxMessage} },
		func() connect.Compressor { return &compress.MessageWriter{Budget: compress.NewBudget()} })
}

// send passes a request to tr in the way that suits the link.
func (t *transports) send(tr *http.Transport, r *http.Request) (*http.Response, error) {
	if t.uploads == nil {
		return tr.RoundTrip(r)
	}
	if r.Body != nil && t.uploads.isOffered.Load() && strings.HasPrefix(r.URL.Path, pathFiles) {
		return t.uploads.send(tr, r)
	}
	if t.distance.isNear() {
		r = r.Clone(r.Context())
		r.Header.Del("Accept-Encoding")
		r.Header.Del("Connect-Accept-Encoding")
	}

	began := time.Now()
	resp, err := tr.RoundTrip(r)
	if err == nil {
		t.distance.noteAnswer(time.Since(began))
		t.uploads.isOffered.Store(resp.Header.Get(pace.OfferHeader) == "1")
	}
	return resp, err
}
