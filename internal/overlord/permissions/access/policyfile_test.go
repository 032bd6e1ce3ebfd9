package access

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/policy"
)

// host is a Control whose store can fail, and whose log is kept.
type host struct {
	*Control
	t      *testing.T
	faults *faulttest.Faults
	log    strings.Builder
}

func newHost(t *testing.T) *host {
	t.Helper()
	co, faults := coretest.OpenWithFaults(t)
	m, err := methods.New(co)
	must(t, err)
	h := &host{Control: New(co, m), t: t, faults: faults}
	co.Log = slog.New(slog.NewTextHandler(&h.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	return h
}

// restart replaces the Control by one that knows only the store and the files.
func (h *host) restart() error {
	h.Metrics = prometheus.NewRegistry()
	h.Control = New(h.Core, h.methods)
	return h.OpenPolicy(h.t.Context())
}

func (h *host) wantLogged(text string) {
	h.t.Helper()
	if !strings.Contains(h.log.String(), text) {
		h.t.Errorf("the log lacks %q: %s", text, &h.log)
	}
}

// audited returns the details of the audit records of an action.
func (h *host) audited(action string) (details []string) {
	h.t.Helper()
	for row, err := range h.Storage.DB.LogRows(h.t.Context(), 0, h.Storage.LogSize()) {
		must(h.t, err)
		rec, err := audit.Decode(row.Leaf)
		if must(h.t, err); rec.Action == action {
			details = append(details, rec.Detail)
		}
	}
	return details
}

const onlyAlice = "- {operators: alice, methods: '*', targets: '*'}\n"

func (h *host) writePolicy(text string) { coretest.WriteFile(h.t, h.Core, statedir.Policy, text) }

func (h *host) remove(name string) { must(h.t, os.Remove(filepath.Join(h.Dir.Path(), name))) }

// wantPolicy compares who of alice and bob may give orders, and the last notice of the status.
func (h *host) wantPolicy(allowed, level, notice string) {
	h.t.Helper()
	var got []string
	for _, name := range []string{"alice", "bob"} {
		if h.Policy().Allow(policy.Subject{Name: name}, "test.ping", "web1") {
			got = append(got, name)
		}
	}
	all := h.PolicyNotices()
	last := all[len(all)-1]
	if strings.Join(got, " ") != allowed || last.Level != level || !strings.Contains(last.Text, notice) {
		h.t.Errorf("%q are allowed, and the notices are %v; want %q, and %q", got, all, allowed, notice)
	}
}

func TestBrokenPolicyNeverAllowsEverything(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	must(t, h.restart())
	h.wantPolicy("alice bob", apipb.NoticeAdvice, "none, so every operator")
	h.writePolicy("{")
	if h.restart() == nil || h.LoadPolicy() == nil {
		t.Error("a broken policy is accepted")
	}
	h.wantPolicy("", apipb.NoticeFailure, "no policy is in force")
	h.writePolicy(onlyAlice)
	must(t, h.LoadPolicy())
	h.wantPolicy("alice", apipb.NoticeInfo, "1 line, in force since")
	h.writePolicy("{")
	h.wantPolicy("alice", apipb.NoticeWarning, "has changed and is not in force")
	_ = h.LoadPolicy()
	h.wantPolicy("alice", apipb.NoticeFailure, "the old one stays in use")
}

func TestLineThatLostItsBangGrantsNothing(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(onlyAlice + "- {operators: bob, methods: '*', targets: ! web1}\n")
	must(t, h.restart())
	h.wantPolicy("alice", apipb.NoticeFailure, "line 2: put a value that begins with ! in quotes")
	if h.LoadPolicy() == nil {
		t.Error("a reload accepts the line")
	}

	h.remove(statedir.Policy)
	must(t, h.restart())
	h.wantPolicy("alice", apipb.NoticeWarning, "the stored policy stays in force")

	h.writePolicy(onlyAlice + "- {operators: bob, methods: '*', targets: '*!db1'}\n")
	must(t, h.LoadPolicy())
	h.wantPolicy("alice bob", apipb.NoticeInfo, "2 lines")
}

func TestConfiguredPolicyMustExist(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.Config.Policy = filepath.Join(t.TempDir(), "policy.yaml")
	if err := h.restart(); err == nil || !strings.Contains(err.Error(), "no such file; restore it") {
		t.Errorf("OpenPolicy = %v", err)
	}
	if err := h.DropPolicy(); err == nil || !strings.Contains(err.Error(), "the configuration names a policy") {
		t.Errorf("DropPolicy = %v", err)
	}
}

func TestOnlyRootLiftsAPolicy(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(onlyAlice)
	must(t, h.restart())
	if h.DropPolicy() == nil {
		t.Error("a policy whose file exists was dropped")
	}

	h.remove(statedir.Policy)
	for range 2 {
		h.wantPolicy("alice", apipb.NoticeWarning, "is missing, and the stored policy stays in force")
		must(t, h.restart())
		if h.LoadPolicy() == nil {
			t.Error("a reload without the file succeeds")
		}
	}

	must(t, h.DropPolicy())
	h.faults.Sweep(t, "access.(*Control).SavePolicy", func() error { return h.SavePolicy(t.Context()) })
	must(t, h.restart())
	h.wantPolicy("alice bob", apipb.NoticeAdvice, "removed on")
	if got := h.audited("policy.removed"); len(got) != 1 {
		t.Errorf("the removal is audited as %q; want one record", got)
	}
}

func TestCopyOfTheStateDirectoryDoesNotShareItsMark(t *testing.T) {
	t.Parallel()
	if a, b := opened(t).FormatMark("digest"), opened(t).FormatMark("digest"); a == b {
		t.Errorf("two directories have the mark %q", a)
	}
}

const aliceAndBob = "- {operators: 'alice,bob', methods: '*', targets: '*'}\n"

func TestStartTakesAnEditOnTheHostThatLoadedThePolicy(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(onlyAlice)
	must(t, h.restart())
	h.writePolicy(aliceAndBob)
	must(t, h.restart())
	h.wantPolicy("alice bob", apipb.NoticeInfo, "in force since")
}

func TestFileOfAnotherHostOnlyTakesRightsAway(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(onlyAlice)
	must(t, h.restart())

	h.remove(statedir.PolicyMark)
	for file, allowed := range map[string]string{aliceAndBob: "alice", "[]": ""} {
		h.writePolicy(file)
		must(t, h.restart())
		if err := h.LoadPolicy(); err == nil || !strings.Contains(err.Error(), "\n-"+onlyAlice+"+"+file[:2]) {
			t.Errorf("LoadPolicy = %v; want the difference", err)
		}
		h.wantPolicy(allowed, apipb.NoticeWarning, "differs from the policy that was stored by")
	}

	h.writePolicy(aliceAndBob)
	must(t, errors.Join(h.ReplacePolicy(), h.SavePolicy(t.Context()), h.restart()))
	h.wantPolicy("alice bob", apipb.NoticeInfo, "in force since")
}

func TestFileGoesStaleWhileAnotherHostIsActive(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(onlyAlice)
	must(t, h.restart())
	firstHosts, err := h.Dir.ReadFile(statedir.PolicyMark)
	must(t, err)

	h.remove(statedir.PolicyMark)
	must(t, h.restart())

	must(t, h.Dir.WriteFile(statedir.PolicyMark, firstHosts))
	h.writePolicy(aliceAndBob)
	must(t, h.restart())
	h.wantPolicy("alice", apipb.NoticeWarning, "differs from the policy that was stored by")
}

func TestLostChangeLeavesOnlyRootUntilAReload(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy(aliceAndBob)
	must(t, h.restart())
	must(t, h.NoteLostPolicy(t.Context(), h.Policy().Digest()))
	h.wantPolicy("alice bob", apipb.NoticeInfo, "in force since")

	must(t, h.NoteLostPolicy(t.Context(), "sha256:later"))
	must(t, h.restart())
	if h.LoadPolicy() == nil {
		t.Error("a reload takes the file that is known to be outdated")
	}
	h.wantPolicy("", apipb.NoticeFailure, "a restore has lost that change")

	h.writePolicy(onlyAlice)
	must(t, errors.Join(h.LoadPolicy(), h.SavePolicy(t.Context()), h.restart()))
	h.wantPolicy("alice", apipb.NoticeInfo, "in force since")
}

func TestStoreWithOnlyADigestTakesTheFileThatHasIt(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	last, err := policy.Parse([]byte(onlyAlice))
	must(t, err)
	record := store.PolicyRecord{Digest: last.Digest(), Since: time.Now()}
	must(t, h.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return store.WritePolicy(t.Context(), tx, store.Policy{PolicyRecord: record})
	}))

	must(t, h.restart())
	h.wantPolicy("", apipb.NoticeFailure, "is missing and the store has no copy")
	h.writePolicy(aliceAndBob)
	must(t, h.restart())
	h.wantPolicy("", apipb.NoticeFailure, "is not the policy that was last in force")

	h.writePolicy(onlyAlice)
	must(t, h.restart())
	h.remove(statedir.Policy)
	must(t, h.restart())
	h.wantPolicy("alice", apipb.NoticeWarning, "the stored policy stays in force")
	if got := h.audited("policy.changed"); got != nil {
		t.Errorf("the same policy is audited as a change: %q", got)
	}
}

func TestPolicyTakesEffectWhileTheStoreCannotNoteIt(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writePolicy("- {operators: alice, methods: '*', targets: '@web'}\n")
	coretest.SetGroup(t, h.Core, "web", "web1")
	h.faults.FailAll("access.(*Control).OpenPolicy")
	if h.restart() == nil {
		t.Error("the overlord starts without knowing whether its store has had a policy")
	}
	h.faults.FailAll("access.(*Control).SavePolicy")
	must(t, h.restart())
	h.wantPolicy("alice", apipb.NoticeInfo, "in force since")
	h.wantLogged("cannot store the policy")
	h.faults.Mend()
	must(t, h.SavePolicy(t.Context()))
	if h.remove(statedir.PolicyMark); h.SavePolicy(t.Context()) != nil {
		t.Error("the policy cannot be saved")
	}
	if _, err := h.Dir.ReadFile(statedir.PolicyMark); err == nil {
		t.Error("a policy that has not changed is written again")
	}
}
