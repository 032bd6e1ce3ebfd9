package standbyhosts

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// sharingHost returns an active host that takes its store for one which other hosts can reach.
func sharingHost(t *testing.T) *testHost {
	h := activeHost(t)
	h.Config.Store = "shared"
	return h
}

func TestKeysGoOnlyToValidHosts(t *testing.T) {
	t.Parallel()
	h := sharingHost(t)
	ask := func(c *tls.Certificate) *httptest.ResponseRecorder {
		return answerOf(h.ServeKeys, postAs(t, c, PathKeys, nil))
	}
	stolen := h.sign(overlordID, time.Now())
	h.revoke(stolen)
	wantAnswer(t, ask(stolen), 403, "was revoked: stolen")
	wantAnswer(t, ask(h.sign(aliceID, time.Now())), 403, "operator/alice is not a host")
	key, err := pki.NewKey()
	must(t, err)
	ended, err := h.Keys.Root.Sign(pki.Template{Identity: overlordID, PublicKey: key.Public(), Life: 1}, time.Now())
	must(t, err)
	wantAnswer(t, ask(&tls.Certificate{Leaf: ended}), 403, "")
	wantAnswer(t, ask(nil), 403, "a token is required")
	nowhere := postAs(t, nil, PathKeys, nil)
	nowhere.RemoteAddr, nowhere.Header["Authorization"] = "@", []string{"Bearer abc"}
	wantError(t, h.mayJoin(nowhere), "not an ip:port")
	if !h.log.has("refused a host's request to join") || h.hasHosts() {
		t.Error("a refused host is not logged, or counts as a host")
	}
	wantAnswer(t, ask(h.sign(overlordID, time.Now().AddDate(1, 0, 0))), 200, statedir.IssuingKey)
	if !h.hasHosts() {
		t.Error("the host that got the keys does not count")
	}
}

func TestKeysAreGivenWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	h := sharingHost(t)
	r := postAs(t, h.Keys.Server.Load(), PathKeys, nil)
	h.joining.Lock()
	wantAnswer(t, answerOf(h.ServeKeys, r), 503, "another host is joining")
	h.joining.Unlock()
	if h.ServeKeys(goneClient{httptest.NewRecorder()}, r); !h.log.has("cannot send the keys") {
		t.Error("an answer that was not sent is not logged")
	}
	h.block(statedir.LogKey)
	wantAnswer(t, answerOf(h.ServeKeys, r), 500, "cannot read")
}

func TestHostJoinsWithATokenOnce(t *testing.T) {
	t.Parallel()
	first, second := sharingHost(t), freshHost(t)
	token, _, err := first.Registrar.CreateToken(t.Context(), "local/root",
		enrol.TokenSpec{Name: overlordID.Name, Role: pki.Overlord})
	must(t, err)
	second.Config.Join, second.Config.Pin, second.Config.Token = first.listen(first.ServeKeys), first.Keys.Pin(), token
	for range 2 { // At the second start it shows its certificate.
		must(t, second.OpenHosts(t.Context(), nil))
		must(t, second.LoadKeys())
		if second.Keys.Root != nil || !second.Keys.Server.Load().Leaf.Equal(first.Keys.Server.Load().Leaf) {
			t.Error("the second host has the root's key, or another certificate")
		}
		first.renew()
	}
	if !strings.Contains(second.RootAway(), second.Config.Join) || first.RootAway() != "" {
		t.Errorf("the root's key is at %q and at %q", second.RootAway(), first.RootAway())
	}
}

func TestJoinThatCannotSucceedEndsTheStart(t *testing.T) {
	t.Parallel()
	first := rootHost(t)
	address := first.listen(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "unknown token "+serving.Bearer(r), http.StatusForbidden)
	})
	for want, spoil := range map[string]func(*testHost){
		"unknown token abc": func(*testHost) {},
		"dominion token":    func(h *testHost) { h.Config.Token = "" },
		"read token":        func(h *testHost) { h.Config.Token, h.Config.TokenFile = "", t.TempDir() },
		"unused directory":  func(h *testHost) { h.write(statedir.LogKey, nil) },
		"read joined":       func(h *testHost) { h.write(fileJoined, []byte("{")) },
		"is a directory":    func(h *testHost) { h.block(fileJoined) },
	} {
		h := freshHost(t)
		h.Config.Join, h.Config.Pin, h.Config.Token = address, first.Keys.Pin(), "abc"
		spoil(h)
		wantError(t, h.OpenHosts(t.Context(), nil), want)
	}
}

func TestJoinWaitsForABusyHost(t *testing.T) {
	t.Parallel()
	first, h := rootHost(t), freshHost(t)
	h.Config.Pin, h.Config.Token = first.Keys.Pin(), "abc"
	h.Config.Join = first.listen(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503) })
	ctx, stop := context.WithCancel(t.Context())
	over := make(chan error, 1)
	go func() { over <- h.OpenHosts(ctx, nil) }()
	h.wantLogged("cannot reach the other host; trying again")
	stop()
	if err := <-over; !errors.Is(err, context.Canceled) {
		t.Errorf("OpenHosts = %v; want it to wait until it is stopped", err)
	}
}

func TestJoinedHostStartsWithoutTheFirst(t *testing.T) {
	t.Parallel()
	first := rootHost(t)
	h := first.second(first.giveKeys)
	h.Config.Join = first.listen(http.NotFound)
	must(t, h.OpenHosts(t.Context(), nil))
	if !strings.Contains(h.RootAway(), h.Config.Join) || !h.log.has("it answers 404") {
		t.Errorf("the root's key is at %q; want the configured address, and its answer in the log", h.RootAway())
	}
}

func TestFailedRequestToAHostKeepsItsCause(t *testing.T) {
	t.Parallel()
	first := rootHost(t)
	ask := func(h *testHost) error { return h.joinedTo.fetch(t.Context(), h.Dir, "") }
	for name, spoil := range map[string]func(*testHost){
		"not a valid pin":         func(h *testHost) { h.joinedTo.Pin = "x" },
		"invalid port":            func(h *testHost) { h.joinedTo.Address += "x" },
		"tls.crt: is a directory": func(h *testHost) { h.block(statedir.TLSCert) },
		"tls.key: is a directory": func(h *testHost) { h.block(statedir.TLSKey) },
	} {
		h := first.second(first.giveKeys)
		spoil(h)
		wantError(t, ask(h), name)
	}
	cut := first.second(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "9") })
	if err := ask(cut); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("an answer that is cut off gives %v", err)
	}
	nameless := first.second(first.giveKeys)
	nameless.write(statedir.TLSCert, first.shared()[statedir.IssuingCert])
	nameless.write(statedir.TLSKey, first.shared()[statedir.IssuingKey])
	if _, err := nameless.joinedTo.tlsConfig(nameless.Dir, true); err == nil {
		t.Error("a host whose certificate names nobody would take keys from any overlord")
	}
}

func TestFaultyKeysFromAHostAreNotSaved(t *testing.T) {
	t.Parallel()
	first := rootHost(t)
	h, good := first.second(first.giveKeys), first.shared()
	with := func(name string, b []byte) []byte {
		files := maps.Clone(good)
		files[name] = b
		return toJSON(t, files)
	}
	old, err := first.Keys.Root.NewIssuing(overlordID.Name, first.Keys.Issuing.Load().Key.Public(),
		time.Now().Add(-pki.OverlordLife*3/4))
	must(t, err)
	noise := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("noise")})
	for want, answer := range map[string][]byte{
		"read the other host's response": []byte("{"),
		"does not match the pin":         with(statedir.RootCert, rootHost(t).shared()[statedir.RootCert]),
		"cannot read the issuing CA":     with(statedir.IssuingCert, slices.Concat(good[statedir.IssuingCert], noise)),
		"is its clock wrong?":            with(statedir.IssuingCert, pki.MarshalCerts(old)),
	} {
		wantError(t, saveKeys(h.Dir, first.Keys.Pin(), answer), want)
		if !maps.EqualFunc(h.shared(), good, bytes.Equal) {
			t.Errorf("%s: files were changed", want)
		}
	}

	// A standby sends no log key, which only a host that has one can do without.
	partial := maps.Clone(good)
	delete(partial, statedir.LogKey)
	must(t, saveKeys(h.Dir, first.Keys.Pin(), toJSON(t, partial)))
	if !maps.EqualFunc(h.shared(), good, bytes.Equal) {
		t.Error("a file that was not sent has changed")
	}
	wantError(t, saveKeys(freshHost(t).Dir, first.Keys.Pin(), toJSON(t, partial)), "did not send log.key")
	h.block(statedir.LogKey)
	wantError(t, saveKeys(h.Dir, first.Keys.Pin(), toJSON(t, good)), "write ")
}

func TestSubOverlordMakesNoRoot(t *testing.T) {
	t.Parallel()
	h := freshHost(t)
	h.Parent = new(core.Parent)
	must(t, h.LoadKeys())
	if _, err := h.Dir.ReadFile(statedir.RootKey); h.Keys.Sub == nil || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("its keys are %+v, and reading a root's key gives %v", h.Keys, err)
	}
	if err := h.OpenIssuers(t.Context()); err != nil { // It has no store, and needs none.
		t.Error(err)
	}
}

func TestRemovedIssuersStayDisownedUntilStored(t *testing.T) {
	t.Parallel()
	h := activeHost(t)
	must(t, h.OpenIssuers(t.Context()))
	must(t, errors.Join(h.Dir.Remove(statedir.IssuingKey), h.Dir.Remove(statedir.IssuingCert)))
	for _, within := range []string{"OpenIssuers", "StoreIssuers"} {
		must(t, h.LoadKeys())
		h.faults.FailAll(within)
		wantError(t, h.OpenIssuers(t.Context()), "injected fault")
	}
	h.faults.Mend()
	must(t, h.LoadKeys())
	must(t, h.OpenIssuers(t.Context()))
	if n := len(h.Keys.Issuers()); n != 1 || h.Keys.Disowned {
		t.Errorf("it trusts %d issuing CAs, disowned: %v; want only the new one", n, h.Keys.Disowned)
	}
}
