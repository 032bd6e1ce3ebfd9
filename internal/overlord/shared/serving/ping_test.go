package serving

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

// mutedConn loses what is written to it once it is muted.
type mutedConn struct {
	net.Conn
	muted *atomic.Bool
}

func (c mutedConn) Write(p []byte) (int, error) {
	if c.muted.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestSilentClientIsDroppedAfter45s(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var muted atomic.Bool
		ln, ended, h2 := make(pipeListener), make(chan time.Time, 1), new(http.Protocols)
		h2.SetUnencryptedHTTP2(true)
		server := &http.Server{Protocols: h2, HTTP2: HTTP2()}
		server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
			ended <- time.Now()
		})
		go server.Serve(ln)
		defer server.Close()
		transport := &http.Transport{Protocols: h2}
		transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			ln <- far
			return mutedConn{near, &muted}, nil
		}
		resp, err := (&http.Client{Transport: transport}).Get("http://overlord/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		time.Sleep(time.Hour)
		synctest.Wait()
		if len(ended) > 0 {
			t.Fatal("a client that answers pings was dropped")
		}
		muted.Store(true)
		began := time.Now()
		select {
		case at := <-ended:
			if took := at.Sub(began); took < 30*time.Second || took > 45*time.Second {
				t.Errorf("the request ended after %s of silence; want 30 to 45 s", took)
			}
		case <-time.After(time.Hour):
			t.Error("the request of a silent client goes on")
		}
	})
}
