package schema_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/scan"
	"dominion/internal/store/schema"
)

// Nodes and their boots survive the migration from format 1 (schema 7) and format 2 (schema 8).
func TestMigrateNodes(t *testing.T) {
	t.Parallel()
	for _, version := range []int{7, 8, 9} {
		t.Run(fmt.Sprint("sqlite/", version), func(t *testing.T) { migrateNodes(t, filepath.Join(t.TempDir(), "store.db"), version) })
	}
}

// An enrolled node that 0.6.0 has provisioned boots as before. One that it has only armed boots from its disk.
func TestMigrationKeepsProvisionedNodesBooting(t *testing.T) {
	t.Parallel()
	const nonce = "INSERT INTO provision_nonces VALUES ('n1', x'01', '192.0.2.1', 1, 2, %d, '', 0, '%s', 0, '')"
	const booted = `INSERT INTO meta VALUES ('booted/n1', '{"kernel":"v","image":"","at":"%s-01-01T00:00:00Z"}')`
	for history, want := range map[string]provision.Boot{
		"UPDATE provision_nodes SET state = ''":                           provision.BootLocal,
		"UPDATE provision_nodes SET state = 'ready'":                      provision.BootLocal,
		fmt.Sprintf(nonce, 0, "card") + ";" + fmt.Sprintf(booted, "0001"): provision.BootLocal,
		"UPDATE certs SET revoked_ms = 1":                                 provision.BootProvision,
		"UPDATE provision_nodes SET state = 'init'":                       provision.BootProvision,
		"UPDATE provision_nodes SET ended_state = 'init'":                 provision.BootProvision,
		fmt.Sprintf(nonce, 1, "card"):                                     provision.BootProvision,
		fmt.Sprintf(nonce, 0, ""):                                         provision.BootProvision,
		fmt.Sprintf(booted, "2026"):                                       provision.BootProvision,
	} {
		if got := decideAfterMigration(t, history); got != want {
			t.Errorf("after %s, the node boots with %s; want %s", history, got, want)
		}
	}
}

func decideAfterMigration(t *testing.T, history string) provision.Boot {
	t.Helper()
	const releasedSchema = 15
	const enrolledNode = `INSERT INTO certs VALUES ('1', 'minion', 'n1', 'key', x'', 1, 2, 'token/a', 1, 0, '');
		INSERT INTO provision_nodes VALUES ('n1', '52:54:00:00:00:01', '', 'v', 1, 0, 'provision', '', 1, '', 1, 'rule',
		'', '', 0, x'', '', '', 0, '', 0, 0, 0, '', '', '', 0, '', 0, '', '', '', NULL, '');`
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	e, err := store.EngineOf(filepath.Join(t.TempDir(), "store.db"))
	check(err)
	l, err := e.Connect(ctx)
	check(err)
	defer l.Close()
	steps, err := schema.Steps(0)
	check(err)

	released := e.TranslateDDL(strings.Join(steps[:releasedSchema], "\n"))
	check(schema.Step(ctx, l.Raw(), released+enrolledNode+history, releasedSchema))
	check(schema.Migrate(ctx, e, l.Raw()))
	n, err := store.NewReader(scan.On(l.Raw())).Node(ctx, "n1")
	check(err)
	return n.DecideBoot()
}

func migrateNodes(t *testing.T, place string, version int) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("from schema %d: %v", version, err)
		}
	}
	e, err := store.EngineOf(place)
	check(err)
	l, err := e.Connect(ctx)
	check(err)
	defer l.Close()
	conn := l.Raw()
	steps, err := schema.Steps(0)
	check(err)
	for i, text := range steps[:min(version, 8)] {
		check(schema.Step(ctx, conn, e.TranslateDDL(text), i+1))
	}
	_, err = conn.ExecContext(ctx, `INSERT INTO provision_nodes VALUES ('n1', '52:54:00:00:00:01', 'web', 'v', 1, 0, 'provision', '', 1, '', 1, 'rule',
		'', '', 0, $1, '', '', 0, '', 0, 0, 0, '')`, []byte{1})
	check(err)
	_, err = conn.ExecContext(ctx, "INSERT INTO provision_nonces VALUES ('n1', $1, '192.0.2.1', 1, 2, 0, '', 0)", make([]byte, 32))
	check(err)
	ip := "invalid IP"
	if version == 9 { // the first one with fixed addresses
		check(schema.Step(ctx, conn, e.TranslateDDL(steps[8]), 9))
		ip = "192.0.2.4"
		_, err = conn.ExecContext(ctx, "UPDATE provision_nodes SET ip = $1", ip)
		check(err)
	}
	check(schema.Migrate(ctx, e, conn))
	r := store.NewReader(scan.On(conn))
	n, err := r.NodeOf(ctx, "52:54:00:00:00:01")
	check(err)
	if n.Name != "n1" || n.Group != "web" || n.OtherMACs != nil || n.Stopped() || n.BMC.URL != "" || n.BMC.Password != nil || !n.Installed.IsZero() {
		t.Errorf("from schema %d, the node is %+v", version, n)
	}
	if n.IP.String() != ip || n.CardIPs != nil {
		t.Errorf("from schema %d, the addresses are %v and %q; want only %s", version, n.IP, n.CardIPs, ip)
	}
	nonce, err := r.NonceOf(ctx, "n1")
	check(err)
	if nonce.Source.String() != "192.0.2.1" || nonce.Outcome != "" || nonce.Cards != nil {
		t.Errorf("from schema %d, the nonce is %+v", version, nonce)
	}
}
