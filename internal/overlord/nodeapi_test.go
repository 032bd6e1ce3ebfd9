package overlord

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// Changing nodes takes the right to; letting a machine in takes that of making
// tokens too, and the log says who was denied.
func TestNodesAndPolicy(t *testing.T) {
	t.Parallel()
	cfg, err := settings.Config{
		Root: t.TempDir(), State: filepath.Join(t.TempDir(), "state"), Name: "overlord",
		Provision: settings.ProvisionConfig{Enabled: true},
	}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	o, err := open(t.Context(), cfg, &reloads{started: cfg}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := o.close(); err != nil {
			t.Error(err)
		}
	})
	policy := `- {operators: all, methods: "*", targets: "*"}
- {operators: nodes, methods: "node.*", targets: "*"}
- {operators: both, methods: "node.*,token.create", targets: "*"}
`
	if err := os.WriteFile(filepath.Join(o.Dir.Path(), statedir.Policy), []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := o.access.LoadPolicy(); err != nil {
		t.Fatal(err)
	}
	api := o.nodes
	as := func(name string) context.Context {
		return caller.With(t.Context(), caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: name}})
	}
	add := func(ctx context.Context) error {
		_, err := api.AddNode(ctx, &apipb.AddNodeRequest{Hwaddr: "52:54:00:00:00:01", Name: "web1"})
		return err
	}
	other := map[string]func(context.Context) error{
		"set": func(ctx context.Context) error {
			_, err := api.SetNodes(ctx, &apipb.SetNodesRequest{Target: "web1", Debug: new(uint32(1))})
			return err
		},
		"approve": func(ctx context.Context) error {
			_, err := api.ApproveNodes(ctx, &apipb.ApproveNodesRequest{Target: "web1"})
			return err
		},
		"replace": func(ctx context.Context) error {
			_, err := api.ReplaceNode(ctx, &apipb.ReplaceNodeRequest{Name: "web1", By: "52:54:00:00:00:02"})
			return err
		},
	}
	for name, want := range map[string]call.Code{"nobody": call.Denied, "nodes": call.Denied, "all": call.Denied} {
		if err := add(as(name)); call.CodeOf(err) != want {
			t.Errorf("%s adds a node: %v", name, err)
		}
	}
	if err := add(as("both")); err != nil {
		t.Fatal(err)
	}
	for action, may := range map[string]map[string]bool{
		"set": {"nobody": false, "nodes": true, "all": true, "both": true}, "approve": {"nobody": false, "nodes": false, "all": false, "both": true},
		"replace": {"nobody": false, "nodes": false, "all": false},
	} {
		for name, may := range may {
			if err := other[action](as(name)); (err == nil) != may || err != nil && call.CodeOf(err) != call.Denied {
				t.Errorf("%s: %s: %v", name, action, err)
			}
		}
	}
	if _, err := api.DeleteNodes(as("nobody"), &apipb.DeleteNodesRequest{Target: "*"}); call.CodeOf(err) != call.Denied {
		t.Errorf("nobody deletes: %v", err)
	}
	if r, err := api.Nodes(as("nobody"), &apipb.NodesRequest{}); err != nil || len(r.Nodes) != 1 {
		t.Errorf("an operator reads: %v, %v", r, err)
	}
}

// A new node never gets the name of a machine, or of an overlord, that has or had
// a certificate.
func TestNodeNamesAreNobodysElse(t *testing.T) {
	t.Parallel()
	cfg, err := settings.Config{
		Root: t.TempDir(), State: filepath.Join(t.TempDir(), "state"), Name: "n0001",
		Provision: settings.ProvisionConfig{Enabled: true},
	}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	o, err := open(t.Context(), cfg, &reloads{started: cfg}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := o.close(); err != nil {
			t.Error(err)
		}
	})
	err = o.Storage.DB.Update(t.Context(), func(tx *store.Tx) error {
		return tx.PutCert(t.Context(), enrol.Cert{Serial: "1", Identity: pki.Identity{Role: "minion", Name: "n0000"}})
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx := caller.With(t.Context(), caller.Caller{Local: true})
	r, err := o.nodes.AddNode(ctx, &apipb.AddNodeRequest{Hwaddr: "52:54:00:00:00:01"})
	if err != nil || r.Node.Name != "n0002" {
		t.Errorf("the first node is %v, %v", r, err)
	}
}
