//go:build system

package systemtest_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/stream"
)

// evilCarrier is a hostile overlord. It stands in front of the test's real one, sees all that an overlord
// sees, and has that overlord's keys.
type evilCarrier struct {
	*site
	victim *client.Conn // the operator's connection to it

	mu       sync.Mutex
	seen     []byte              // all bytes of streams
	tamper   func([]byte) []byte // changes the next piece in one direction; a nil result cuts the stream
	down     bool                // that direction is to the machine
	impostor *tls.Certificate    // if set, it answers streams itself
	started  bool                // an operator has accepted the impostor
	forge    func(*stream.EnrolmentResult)
}

func newEvilCarrier(t *testing.T) *evilCarrier {
	e := &evilCarrier{site: startSite(t, program.Today(t), 2)}
	front := t.TempDir()
	for _, name := range []string{"operator.key", "operator.crt", "ca"} {
		noError(t, os.Symlink(filepath.Join(e.state, name), filepath.Join(front, name)))
	}
	ln, err := net.Listen("unix", filepath.Join(front, client.Socket))
	noError(t, err)
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "overlord" }, FlushInterval: -1,
		Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", filepath.Join(e.state, client.Socket))
		}},
		ModifyResponse: e.modify,
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !e.impersonate(w, r) {
			// The server closes a request's body when the answer begins. If the proxy is still reading it then, it
			// drops its connection to the overlord. So it gets a copy.
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			proxy.ServeHTTP(w, r)
		}
	})}
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	e.victim, err = client.Dial(t.Context(), client.Endpoint{State: front})
	noError(t, err)
	return e
}

func (e *evilCarrier) locked(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *evilCarrier) modify(resp *http.Response) error {
	if machine, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		near, far := net.Pipe()
		go e.carry(machine, far, true)
		go e.carry(far, machine, false)
		resp.Body = near
	}
	return nil
}

func (e *evilCarrier) carry(to, from io.ReadWriteCloser, down bool) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 64<<10)
	for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
		piece := buf[:n]
		e.locked(func() {
			if e.seen = append(e.seen, piece...); e.tamper != nil && e.down == down {
				piece, e.tamper = e.tamper(piece), nil
			}
		})
		if piece == nil {
			return
		}
		to.Write(piece)
	}
}

func (e *evilCarrier) read(name string) []byte {
	b, err := os.ReadFile(filepath.Join(e.state, name))
	noError(e.t, err)
	return b
}

func (e *evilCarrier) cert(name string) *x509.Certificate {
	certs, err := pki.ParseCerts(e.read(name))
	noError(e.t, err)
	return certs[0]
}

// impersonate answers a stream, and the question for its proof, in place of the machine.
func (e *evilCarrier) impersonate(w http.ResponseWriter, r *http.Request) bool {
	var impostor *tls.Certificate
	var forge func(*stream.EnrolmentResult)
	e.locked(func() { impostor, forge = e.impostor, e.forge })
	rest, ok := strings.CutPrefix(r.URL.Path, stream.Path)
	job, err := call.ParseJobID(rest)
	switch {
	case !ok || impostor == nil || err != nil && forge == nil:
		return false
	case err != nil:
		proof := e.trueProof(r)
		forge(&proof)
		json.NewEncoder(w).Encode(proof)
		return true
	}
	conn, _, _ := http.NewResponseController(w).Hijack()
	io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\n\r\n")
	stream.Serve(e.t.Context(), conn, job, *impostor, e.cert("operator.crt"), stream.Target{Open: func(stream.Size, []byte) (stream.Endpoint, error) {
		e.locked(func() { e.started = true })
		return nil, errors.New("accepted")
	}})
	return true
}

// trueProof fetches the proof for the real m01.
func (e *evilCarrier) trueProof(r *http.Request) (proof stream.EnrolmentResult) {
	var in stream.EnrolmentArgs
	json.NewDecoder(r.Body).Decode(&in)
	digest := sha256.Sum256(e.cert("../m01/certs/overlord.crt").Raw)
	in.Digest, in.SinceMs = digest[:], 0
	body, _ := json.Marshal(in)
	hc := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(e.state, client.Socket))
	}}}
	resp, err := hc.Post("http://overlord"+r.URL.Path, "application/json", bytes.NewReader(body))
	if err != nil {
		e.t.Error(err)
		return proof
	}
	defer resp.Body.Close()
	json.NewDecoder(resp.Body).Decode(&proof)
	return proof
}

// It reads, changes, repeats, drops, cuts and injects bytes of a terminal, in each direction.
func TestFleetEvilCarrierTampers(t *testing.T) {
	t.Parallel()
	e := newEvilCarrier(t)
	// A TLS record around a DATA frame, with room for a tag.
	forged := append([]byte{23, 3, 3, 0, 25, 3, 0, 0, 4, 'e', 'v', 'i', 'l', 23}, make([]byte, 16)...)
	for name, tamper := range map[string]func([]byte) []byte{
		"changes":  func(p []byte) []byte { p[9] ^= 1; return p },
		"repeats":  func(p []byte) []byte { return slices.Concat(p, p) },
		"drops":    func(p []byte) []byte { return p[:0] },
		"shortens": func(p []byte) []byte { return p[:len(p)-1] },
		"cuts":     func([]byte) []byte { return nil },
		"injects":  func(p []byte) []byte { return slices.Concat(forged, p) },
		"closes":   func([]byte) []byte { return []byte{21, 3, 3, 0, 2, 1, 0} }, // close_notify, in the clear
	} {
		for _, down := range []bool{true, false} {
			e.attack(name, down, tamper)
		}
	}
	e.locked(func() {
		if len(e.seen) == 0 || bytes.Contains(e.seen, []byte("secret")) {
			t.Errorf("the overlord saw %d bytes; want some, and none of the terminal's text", len(e.seen))
		}
	})
	noError(t, filepath.WalkDir(e.state, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			if b, _ := os.ReadFile(path); bytes.Contains(b, []byte("secret-")) {
				t.Errorf("%s has the terminal's text", path)
			}
		}
		return nil
	}))
}

// attack tampers with the second of three words on a terminal that keeps its input and returns it.
func (e *evilCarrier) attack(name string, down bool, tamper func([]byte) []byte) {
	t := e.t
	file := filepath.Join(t.TempDir(), "typed")
	st, err := e.stream(e.victim, "m01", "terminal.open", map[string]any{"argv": []string{"sh", "-c", `stty raw -echo; printf ok; exec tee "$0"`, file}})
	noError(t, err)
	defer st.Close()
	_, err = io.ReadFull(st, make([]byte, len("ok")))
	noError(t, err)
	io.WriteString(st, "secret-1")
	_, err = io.ReadFull(st, make([]byte, len("secret-1")))
	noError(t, err)

	e.locked(func() { e.tamper, e.down = tamper, down })
	io.WriteString(st, "secret-2")
	e.until("the overlord has tampered", func() (done bool) {
		e.locked(func() { done = e.tamper == nil })
		return done
	})
	io.WriteString(st, "secret-3")
	shown, err := io.ReadAll(st)
	st.Close()
	typed, _ := os.ReadFile(file)
	if err == nil || !strings.HasPrefix("secret-2", string(shown)) || !strings.HasPrefix("secret-1secret-2secret-3", string(typed)) || down && len(typed) > 16 {
		t.Errorf("it %s (towards the machine: %t): the operator saw %q, %v; the machine took %q", name, down, shown, err, typed)
	}
}

// It answers with a certificate from its own issuing CA, and with every proof that it can make up.
func TestFleetEvilCarrierImpersonates(t *testing.T) {
	t.Parallel()
	e := newEvilCarrier(t)
	key, err := pki.ParseKey(e.read("ca/issuing.key"))
	noError(t, err)
	ca := e.cert("ca/issuing.crt")
	own, other := minted(t, ca, key, "dominion://minion/m01", ca), minted(t, ca, key, "dominion://minion/m02", ca)
	digest := sha256.Sum256(own.Certificate[0])
	leaf, err := audit.Encode(&audit.Record{Action: "enrolled", Subject: "m01", Digest: digest[:]})
	noError(t, err)
	refused := func(impostor *tls.Certificate, forge func(*stream.EnrolmentResult), want string) {
		t.Helper()
		e.locked(func() { e.impostor, e.forge = impostor, forge })
		_, err := e.stream(e.victim, "m01", "terminal.open", nil)
		e.locked(func() {
			if e.impostor = nil; e.started || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the operator has started: %t, %v; want a refusal with %q", e.started, err, want)
			}
		})
	}
	for range 2 { // at first contact, and when the operator knows the real key
		refused(&other, nil, "minion/m02 responded instead of the machine m01")
		refused(&own, nil, "has no record of this certificate")
		refused(&own, func(*stream.EnrolmentResult) {}, "does not refer to this certificate")
		refused(&own, func(p *stream.EnrolmentResult) { p.Leaf = leaf }, "does not contain this record")
		st, err := e.stream(e.victim, "m01", "terminal.open", map[string]any{"argv": []string{"true"}})
		noError(t, err)
		st.Close()
	}

	// A second log, signed with the real key, does not continue the one that the operator has seen.
	logKey, err := pki.ParseLogKey(e.read("log.key"))
	noError(t, err)
	logID := e.status().LogId
	signer, err := audit.NewSigner(logID, "overlord", logKey)
	noError(t, err)
	refused(&own, func(p *stream.EnrolmentResult) {
		var head fleetpb.LogHead
		proto.Unmarshal(p.Head, &head)
		head.Checkpoint, _ = signer.Sign(audit.Checkpoint{LogID: logID, Size: 1, Root: audit.LeafHash(leaf)})
		p.Head, _ = proto.Marshal(&head)
		p.Index, p.Leaf, p.Proof = 0, leaf, nil
	}, "audit log was truncated")
}
