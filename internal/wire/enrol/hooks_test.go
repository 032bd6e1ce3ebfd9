package enrol_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/sys/hook"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/enrol"
)

// hooked is a world with programs in sh at the points that the map names. They find in
// $LOG a file that they may write to.
func hooked(t *testing.T, programs map[string]string) (w *world, dir, log string) {
	t.Helper()
	dir, log = t.TempDir(), filepath.Join(t.TempDir(), "log")
	for point, text := range programs {
		if err := os.MkdirAll(filepath.Join(dir, point), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, point, "10-site"), []byte("#!/bin/sh\nLOG="+log+"\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return newWorld(t, func(c *enrol.Config) { c.Hooks = hook.New(dir, nil) }), dir, log
}

func logged(t *testing.T, log string) []string {
	t.Helper()
	b, err := os.ReadFile(log)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(strings.ReplaceAll(string(b), "sha256:", "")), "\n")
}

// details returns the audit records of an action.
func (w *world) details(action string) []string {
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	var out []string
	for _, r := range w.store.data.records {
		if r.Action == action {
			out = append(out, r.Actor+" "+r.Subject+" "+r.Detail)
		}
	}
	return out
}

const veto = `echo "$1 $DOMINION_BY" >>$LOG; case $1 in bad*) echo "$1 is not in the inventory" >&2; exit 3;; esac`

// A hook's veto holds whoever's word it is that lets a machine in.
func TestHookVetoesSign(t *testing.T) {
	w, dir, log := hooked(t, map[string]string{"sign/pre": veto})
	why := "hook " + dir + "/sign/pre/10-site: exit 3: bad1 is not in the inventory"
	if err := w.SetAutosign([]enrol.Rule{{Name: "*1"}}); err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("minion/good1", newKey(t), ""))
	key := newKey(t)
	for range 3 {
		d := w.must(enrol.StateWaiting)(w.ask("minion/bad1", key, ""))
		if !strings.Contains(d.Detail, "a hook on the overlord refused this") || strings.Contains(d.Detail, "inventory") {
			t.Errorf("the machine is told %q", d.Detail)
		}
	}
	if got := logged(t, log); !slices.Equal(got, []string{"good1 autosign/*1", "bad1 autosign/*1"}) {
		t.Errorf("the hook ran for %q; want it once a minute for each machine", got)
	}
	w.pass(time.Minute)
	w.must(enrol.StateWaiting)(w.ask("minion/bad1", key, ""))
	if got := logged(t, log); len(got) != 3 {
		t.Errorf("after a minute the hook was asked %d times; want 3", len(got))
	}
	all, err := w.PendingAll(t.Context())
	if err != nil || len(all) != 1 || !strings.Contains(all[0].Conflict, why) {
		t.Fatalf("pending: %+v, %v; want bad1 with the veto", all, err)
	}
	if got := w.details("vetoed"); len(got) != 1 || !strings.HasPrefix(got[0], "minion/bad1 bad1 ") || !strings.Contains(got[0], why) {
		t.Errorf("the audit log has %q", got)
	}

	// An operator is told which program it was.
	_, err = w.Sign(t.Context(), "operator/alice", "bad1", "", false)
	wantCode(t, err, call.Denied, why)
	if got := w.details("vetoed"); len(got) != 2 || got[1] != "operator/alice bad1 cert.sign: "+why {
		t.Errorf("the audit log has %q", got)
	}

	// A token is not used up by what a hook is against.
	token := w.token(enrol.TokenSpec{Name: "*", Replace: true})
	w.must(enrol.StateWaiting)(w.ask("minion/bad2", newKey(t), token))
	w.must(enrol.StateGranted)(w.ask("minion/good2", newKey(t), token))

	// Of a pattern the others are signed.
	for _, name := range []string{"good3", "bad3"} {
		w.must(enrol.StateWaiting)(w.ask("minion/"+name, newKey(t), ""))
	}
	s, err := w.Sign(t.Context(), "operator/alice", "*3", "", false)
	if err != nil || len(s.Certs) != 1 || s.Certs[0].Identity.Name != "good3" || len(s.Held) != 1 || s.Held[0].Identity.Name != "bad3" {
		t.Errorf("Sign(*3) = %+v, %v", s, err)
	}

	// Without the hook the next request is granted.
	if err := os.Remove(filepath.Join(dir, "sign/pre/10-site")); err != nil {
		t.Fatal(err)
	}
	w.pass(time.Minute)
	w.must(enrol.StateGranted)(w.ask("minion/bad1", key, ""))
}

// What a hook is against is neither asked, revoked nor rejected.
func TestHookVetoesOthers(t *testing.T) {
	w, dir, log := hooked(t, map[string]string{"request/pre": veto, "remove/pre": `case $1 in keep*) exit 1;; esac`})
	_, err := w.ask("minion/bad1", newKey(t), "")
	wantCode(t, err, call.Denied, "a hook on the overlord refused the request from bad1")
	if all, err := w.PendingAll(t.Context()); err != nil || len(all) != 0 {
		t.Errorf("pending: %+v, %v; want none", all, err)
	}
	if got := w.details("vetoed"); len(got) != 1 || !strings.Contains(got[0], "request/pre/10-site: exit 3") {
		t.Errorf("the audit log has %q", got)
	}
	key := newKey(t)
	w.must(enrol.StateWaiting)(w.ask("minion/keep1", key, ""))
	w.must(enrol.StateWaiting)(w.ask("minion/keep1", key, "")) // is not asked about again
	if got := logged(t, log); !slices.Equal(got, []string{"bad1 minion/bad1", "keep1 minion/keep1"}) {
		t.Errorf("the hook ran for %q", got)
	}
	why := "hook " + dir + "/remove/pre/10-site: exit 1"
	_, err = w.Reject(t.Context(), "operator/alice", "*1", "")
	wantCode(t, err, call.Denied, why)
	if _, err := w.Sign(t.Context(), "operator/alice", "keep1", "", false); err != nil {
		t.Fatalf("the rejection that was vetoed counts: %v", err)
	}
	_, err = w.Revoke(t.Context(), "operator/alice", ident(t, "minion/keep1"), "", "sold")
	wantCode(t, err, call.Denied, why)
	w.must(enrol.StateGranted)(w.ask("minion/keep1", key, ""))
	if got := w.details("vetoed"); !slices.Equal(got[1:], []string{"operator/alice keep1 cert.reject: " + why, "operator/alice keep1 cert.revoke: " + why}) {
		t.Errorf("the audit log has %q", got)
	}
	_, err = w.Revoke(t.Context(), "operator/alice", ident(t, "minion/nobody"), "", "")
	wantCode(t, err, call.NotFound, "no valid certificate")
}

// Hooks learn what is done, in order, once, and never about operators.
func TestHookFacts(t *testing.T) {
	programs := make(map[string]string)
	for _, what := range []string{"request", "sign", "remove"} {
		for _, when := range []string{"pre", "post"} {
			programs[what+"/"+when] = `echo "$DOMINION_POINT $# $1 $DOMINION_MACHINE $DOMINION_ROLE $DOMINION_ACTION $DOMINION_BY $DOMINION_ADDRESS ${DOMINION_FINGERPRINT%%:*} $DOMINION_DECISION" >>$LOG`
		}
	}
	w, _, log := hooked(t, programs)
	key := newKey(t)
	w.must(enrol.StateWaiting)(w.ask("minion/web1", key, ""))
	if _, err := w.Sign(t.Context(), "operator/alice", "web1", "", false); err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("minion/web1", key, ""))
	if _, err := w.Revoke(t.Context(), "operator/bob", ident(t, "minion/web1"), "", ""); err != nil {
		t.Fatal(err)
	}
	text, info, err := w.CreateToken(t.Context(), "operator/alice", enrol.TokenSpec{Name: "web2"})
	if err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("minion/web2", newKey(t), text))
	text, _, err = w.AddOperator(t.Context(), "operator/alice", "carol", 0)
	if err != nil {
		t.Fatal(err)
	}
	w.must(enrol.StateGranted)(w.ask("operator/carol", newKey(t), text))

	want := []string{
		"request/pre 1 web1 web1 minion request minion/web1 192.0.2.7 sha256 ",
		"request/post 1 web1 web1 minion request minion/web1 192.0.2.7 sha256 waiting",
		"sign/pre 1 web1 web1 minion sign operator/alice 192.0.2.7 sha256 ",
		"sign/post 1 web1 web1 minion sign operator/alice 192.0.2.7 sha256 ",
		"remove/pre 1 web1 web1 minion revoke operator/bob  sha256 ",
		"remove/post 1 web1 web1 minion revoke operator/bob  sha256 ",
		"request/pre 1 web2 web2 minion request minion/web2 192.0.2.7 sha256 ",
		"sign/pre 1 web2 web2 minion sign token/" + info.ID + " 192.0.2.7 sha256 ",
		"sign/post 1 web2 web2 minion sign token/" + info.ID + " 192.0.2.7 sha256 ",
		"request/post 1 web2 web2 minion request minion/web2 192.0.2.7 sha256 granted",
	}
	b, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Split(strings.TrimSuffix(string(b), "\n"), "\n"); !slices.Equal(got, want) {
		t.Errorf("the hooks wrote\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Whoever has no token starts a few hooks at a time and in a minute, and nobody waits for them.
func TestHooksAreBounded(t *testing.T) {
	w, _, log := hooked(t, map[string]string{"request/pre": `echo "$1" >>$LOG; while [ ! -e $LOG.go ]; do sleep 0.01; done`})
	if err := w.SetAutosign([]enrol.Rule{{Name: "*"}}); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			if d, err := w.ask(fmt.Sprintf("minion/slow%d", i), newKey(t), ""); err != nil || d.State != enrol.StateGranted {
				t.Errorf("slow%d: %+v, %v", i, d, err)
			}
		})
	}
	wait.Until(t, "four hooks run", func() bool { return len(logged(t, log)) == 4 })
	d := w.must(enrol.StateWaiting)(w.ask("minion/fifth", newKey(t), ""))
	if !strings.Contains(d.Detail, "busy") {
		t.Errorf("the fifth is told %q", d.Detail)
	}
	if _, err := w.PendingAll(t.Context()); err != nil { // the store is free
		t.Error(err)
	}
	if err := os.WriteFile(log+".go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	w.pass(time.Minute)
	count := func(source string) (n int) {
		for i := range 70 {
			d, err := w.askFrom(netip.MustParseAddr(source), fmt.Sprintf("minion/m%d-%s", i, source), newKey(t), "")
			if err != nil {
				t.Fatal(err)
			}
			if d.State == enrol.StateGranted {
				n++
			}
		}
		return n
	}
	if n := count("192.0.2.8"); n != 60 {
		t.Errorf("%d machines of one source were let in within a minute; want 60", n)
	}
	if n := count("192.0.2.9"); n != 60 {
		t.Errorf("%d machines of another one were; want 60", n)
	}
}

// A machine that has gone while hooks ran, as it does after 30 s, was not asked about in vain.
func TestHooksOutlastTheAsker(t *testing.T) {
	w, _, log := hooked(t, map[string]string{"sign/pre": `echo "$1" >>$LOG; while [ ! -e $LOG.go ]; do sleep 0.01; done`})
	if err := w.SetAutosign([]enrol.Rule{{Name: "*"}}); err != nil {
		t.Fatal(err)
	}
	key := newKey(t)
	req := enrol.Request{CSR: csr(t, "minion/slow", key), Role: "minion", Source: home}
	ctx, leave := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = w.Request(ctx, req) // nobody hears the answer
	}()
	wait.Until(t, "the hook runs", func() bool { return logged(t, log)[0] == "slow" })
	leave()
	if err := os.WriteFile(log+".go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	<-done
	w.must(enrol.StateGranted)(w.ask("minion/slow", key, ""))
	if got := logged(t, log); len(got) != 1 {
		t.Errorf("the hook ran %d times; want once", len(got))
	}
}

// An operator who gives up has no more hooks started for him.
func TestHooksOfWhoGaveUp(t *testing.T) {
	w, _, log := hooked(t, map[string]string{"sign/pre": `echo "$1" >>$LOG; while [ ! -e $LOG.go ]; do sleep 0.01; done`})
	for i := range 12 {
		w.must(enrol.StateWaiting)(w.ask(fmt.Sprintf("minion/m%d", i), newKey(t), ""))
	}
	ctx, leave := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		_, err := w.Sign(ctx, "operator/alice", "*", "", false)
		done <- err
	}()
	wait.Until(t, "four hooks run", func() bool { return len(logged(t, log)) == 4 })
	leave()
	if err := os.WriteFile(log+".go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("Sign = %v; want that it was cancelled", err)
	}
	if got := logged(t, log); len(got) != 4 {
		t.Errorf("hooks ran for %q; want the four that had begun", got)
	}
	if all, err := w.PendingAll(t.Context()); err != nil || len(all) != 12 {
		t.Errorf("%d requests wait, %v; want all 12", len(all), err)
	}
}
