package overlord

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/sys/reload"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

const annMayPing = `[{operators: ann, methods: test.ping, targets: "*"}]`

// reloadNow makes an idle overlord reload, and returns what the sender is told.
func (o *idle) reloadNow(t *testing.T, mode reload.Mode) reload.Outcome {
	t.Helper()
	signals := make(chan os.Signal)
	var daemon sync.WaitGroup
	defer daemon.Wait()
	daemon.Go(func() { o.reload(t.Context(), <-signals) })
	out, err := reload.Send(t.Context(), signals, mode)
	must(t, err)
	return out
}

// wantOutcome fails unless out has these texts. An empty one means that there must be nothing of its kind.
func wantOutcome(t *testing.T, out reload.Outcome, refused, warning string) {
	t.Helper()
	has := func(all []string, text string) bool {
		return strings.Contains(strings.Join(all, "\n"), text) && (text != "" || len(all) == 0)
	}
	if !has(out.Refused, refused) || !has(out.Warnings, warning) {
		t.Errorf("the outcome is %+v; want the refusal %q and the warning %q", out, refused, warning)
	}
}

func TestReloadDropsThePolicyOnlyOnRequest(t *testing.T) {
	t.Parallel()
	o := openIdle(t, freshConfig(t))
	coretest.WriteFile(t, o.Core, statedir.Policy, annMayPing)
	wantOutcome(t, o.reloadNow(t, reload.Plain), "", "")
	must(t, o.Dir.Remove(statedir.Policy))
	wantOutcome(t, o.reloadNow(t, reload.Plain), "policy", "")
	if o.access.Policy() == nil || o.log.count("configuration reloaded") != 1 {
		t.Error("the refused reload has dropped the policy, or is logged as done")
	}
	if wantOutcome(t, o.reloadNow(t, reload.WithoutPolicy), "", ""); o.access.Policy() != nil {
		t.Error("the policy is still in force")
	}
}

func TestReloadAppliesRulesAndNamesWhatNeedsARestart(t *testing.T) {
	t.Parallel()
	cfg := freshConfig(t)
	file, unreadable := cfg, errors.New("line 3 is wrong")
	cfg.Reread = func() (settings.Config, error) { return file, unreadable }
	o := openIdle(t, cfg)
	signs := func(name string) bool {
		key, err := pki.NewKey()
		must(t, err)
		csr, err := pki.NewRequest(pki.Identity{Role: pki.Minion, Name: name}, key)
		must(t, err)
		d, err := o.Registrar.Request(t.Context(), enrol.Request{CSR: csr, Role: "minion"})
		must(t, err)
		return len(d.Chain) > 0
	}
	file.Autosign = []settings.AutosignRule{{Names: "web*"}}
	wantOutcome(t, o.reloadNow(t, reload.Plain), "the old one stays in use: line 3 is wrong", "")
	unreadable, file.Guard = nil, -1
	wantOutcome(t, o.reloadNow(t, reload.Plain), "guard: -1", "")
	if signs("web1") || len(o.reloads.Notices()) != 1 {
		t.Errorf("the rule of a refused file is in force, or status has the notices %v", o.reloads.Notices())
	}
	file.Guard = 5
	if wantOutcome(t, o.reloadNow(t, reload.Plain), "", "changes to guard are not in force"); !signs("web2") {
		t.Error("the new rule is not in force")
	}
}

func TestWaitingHostOnlyChecksItsFiles(t *testing.T) {
	t.Parallel()
	cfg, signals := freshConfig(t), make(chan os.Signal)
	cfg.Reload, cfg.Policy = signals, filepath.Join(t.TempDir(), "policy.yaml")
	check := func(mode reload.Mode) reload.Outcome {
		defer (&reloads{started: cfg}).checkUntilActive(t.Context(), slog.New(slog.DiscardHandler))()
		out, err := reload.Send(t.Context(), signals, mode)
		must(t, err)
		return out
	}
	const checked = "has only checked its files"
	wantOutcome(t, check(reload.WithoutPolicy), "run this on the active one", "")
	wantOutcome(t, check(reload.Plain), "cannot find the policy file", checked)
	must(t, os.WriteFile(cfg.Policy, []byte("[{"), 0o600))
	wantOutcome(t, check(reload.Plain), "could not become active: read policy", checked)
	must(t, os.WriteFile(cfg.Policy, []byte(annMayPing), 0o600))
	wantOutcome(t, check(reload.Plain), "", checked)
	cfg.Reread = func() (settings.Config, error) { return settings.Config{}, errors.New("line 3 is wrong") }
	wantOutcome(t, check(reload.Plain), "line 3 is wrong", checked)
}
