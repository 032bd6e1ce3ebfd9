package provisioning

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/call"
	"dominion/internal/machine/event"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/cleanups"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/faulttest"
	"dominion/internal/trust/pki"
)

const mac1, mac2, mac3 = "52:54:00:00:00:01", "52:54:00:00:00:02", "52:54:00:00:00:03"

// scene is a Service on a real store. Nothing listens.
type scene struct {
	*Service
	t      *testing.T
	faults *faulttest.Faults
	by     caller.Caller // This operator makes the requests. At first it is root.
}

// newIdleScene returns a scene whose provisioning is off.
func newIdleScene(t *testing.T) *scene {
	co, faults := coretest.OpenWithFaults(t)
	co.Config.Groups.Dir = t.TempDir()
	catalogue, err := methods.New(co)
	if err != nil {
		t.Fatal(err)
	}
	ac := access.New(co, catalogue)
	tr, f := targets.New(co, ac), files.New(co, ac)
	ek := eventstore.New(co, tr)
	jm := jobs.New(co, ac, catalogue, tr, nil, f, cleanups.New(co, ac, ek))
	ns := New(co, ac, tr, f, jm, ek, strings.Fields)
	t.Cleanup(func() {
		co.Background.Wait()
		ns.Close()
	})
	return &scene{ns, t, faults, caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "root"}, Local: true}}
}

// configure turns provisioning on in the configuration.
func (s *scene) configure() {
	cfg, err := settings.Config{
		State: s.Config.State, Name: s.Config.Name,
		Provision: settings.ProvisionConfig{Enabled: true, Statedir: s.t.TempDir(), Listen: "127.0.0.1:0"},
	}.WithDefaults()
	s.must(err)
	s.Config.Provision = cfg.Provision
}

// newScene returns a scene that provisions, and has the node n1.
func newScene(t *testing.T) *scene {
	s := newIdleScene(t)
	s.configure()
	s.must(s.Open())
	s.add("n1", mac1, "")
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) ctx() context.Context { return caller.With(s.t.Context(), s.by) }

// become lets an operator who has only these rights make the requests.
func (s *scene) become(rights ...string) {
	var lines strings.Builder
	for _, right := range rights {
		fmt.Fprintf(&lines, "- {operators: ann, methods: '%s', targets: '*'}\n", right)
	}
	coretest.WriteFile(s.t, s.Core, "policy.yaml", lines.String())
	s.must(s.access.LoadPolicy())
	s.by = caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: "ann"}}
}

func (s *scene) add(name, hwaddr, group string) {
	s.t.Helper()
	_, err := s.prov.service.Add(s.t.Context(), "local/root", provision.Spec{Name: name, HWAddr: hwaddr, Group: group})
	s.must(err)
}

func (s *scene) update(fn func(tx provTx) error) error {
	return provStore{s.Service}.Update(s.t.Context(), func(tx provision.Tx) error { return fn(tx.(provTx)) })
}

func (s *scene) putFile(name, text string) {
	path := filepath.Join(s.Config.Provision.Statedir, name)
	s.must(os.MkdirAll(filepath.Dir(path), 0o700))
	s.must(os.WriteFile(path, []byte(text), 0o600))
}

func (s *scene) nodeNames() (names []string) {
	nodes, err := s.Storage.DB.Nodes(s.t.Context())
	s.must(err)
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// wantEvents checks the events in the store, and that the watchers know of the newest.
func (s *scene) wantEvents(when, want string) {
	s.t.Helper()
	rows, err := s.Storage.DB.Events(s.t.Context(), store.EventQuery{Limit: 100})
	s.must(err)
	var got []string
	for _, e := range rows {
		got = append(got, fmt.Sprint(event.Level(e.Level), " ", e.Machine, " ", e.Name))
	}
	if last, _ := s.events.Newest(); strings.Join(got, ", ") != want || last != int64(len(rows)) {
		s.t.Errorf("%s: the events are %q, of which %d are announced; want %q", when, got, last, want)
	}
}

func (s *scene) wantError(what string, err error, code call.Code, text string) {
	s.t.Helper()
	if call.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		s.t.Errorf("%s: %v; want %v with %q", what, err, code, text)
	}
}

// logged runs work that reports its errors to the log, and returns the log as an error if it has the message.
func (s *scene) logged(message string, work func()) error {
	var log strings.Builder
	s.Log = slog.New(slog.NewTextHandler(&log, nil))
	if work(); strings.Contains(log.String(), message) {
		return errors.New(log.String())
	}
	return nil
}
