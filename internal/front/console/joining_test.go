package console

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/testing/fleettest"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/enrol"
)

func TestRequestWithAnotherKeyIsMarked(t *testing.T) {
	config := t.TempDir()
	t.Setenv("XDG_CONFIG_HOME", config)
	cfg := fleettest.Config()
	cfg.Autosign = nil
	f := fleettest.Start(t, cfg)
	known := filepath.Join(config, "dominion", "known_machines", roster.Shorten(f.Pin))
	former := []byte(roster.DigestOf(nil))
	key, err := pki.NewKey()
	if err := errors.Join(err, os.MkdirAll(known, 0o700), os.WriteFile(known+"/web1", former, 0o600)); err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	fingerprint := ""
	_, err = enrol.Ask(ctx, enrol.Options{
		Address: f.Address, Pin: f.Pin, Identity: pki.Identity{Role: pki.Minion, Name: "web1"}, Key: key,
		Progress: func(p enrol.Progress) {
			if p.Err == nil {
				fingerprint = p.Fingerprint
				stop()
			}
		},
	})
	if fingerprint == "" {
		t.Fatalf("the request does not wait: %v", err)
	}

	const warning = "WARNING: NOT the key that this computer knows for web1"
	repeat := func(_ context.Context, q Question) error { return errors.New(q.Summary) }
	v := startConsole(t, Options{Conn: f.Conn, Confirm: repeat})
	if _, page := v.get("/joining"); !strings.Contains(page, `<p class="warn">`+warning) {
		t.Errorf("the page lacks the warning:\n%s", page)
	}
	form := url.Values{"name": {"web1"}, "role": {"minion"}, "fingerprint": {fingerprint}}
	if _, question := v.post("/joining/sign", form.Encode()); !strings.Contains(question, warning) {
		t.Errorf("the question lacks the warning: %s", question)
	}
}

func TestNodesAreGroupedByTheirCapsules(t *testing.T) {
	got := groupByCapsule([]*apipb.Node{
		{Name: "c1", Vnfs: "v2", RunningVnfs: "v2"},
		{Name: "c2", Vnfs: "v2", RunningVnfs: "v1"},
		{Name: "c3", Vnfs: "v2", RunningVnfs: "v1"},
		{Name: "web1"},
	})
	if want := []capsuleRow{{"v2", "v2", "c1"}, {"v2", "v1", "c[2,3] (2)"}}; !slices.Equal(got, want) {
		t.Errorf("groupByCapsule = %v; want %v", got, want)
	}
}
