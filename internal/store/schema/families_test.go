package schema_test

import (
	"database/sql/driver"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	modernc "modernc.org/sqlite"

	"dominion/internal/store"
	"dominion/internal/store/engine"
	"dominion/internal/store/meta"
	"dominion/internal/store/metatest"
	"dominion/internal/store/scan"
	"dominion/internal/store/schema"
)

const (
	schemaOfRelease = 15
	placeVariable   = "DOMINION_TEST_DYING_STORE"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dyingEngine runs a fatal statement when half of the families have moved.
type dyingEngine struct {
	engine.Engine
	fatal string
}

func (e dyingEngine) TranslateDDL(text string) string {
	const halfway = "CREATE TABLE log_rows"
	return strings.Replace(e.Engine.TranslateDDL(text), halfway, e.fatal+";"+halfway, 1)
}

func migrate(t *testing.T, place, fatal string) error {
	e, err := store.EngineOf(place)
	must(t, err)
	l, err := e.Connect(t.Context())
	must(t, err)
	defer l.Close()
	if fatal != "" {
		e = dyingEngine{Engine: e, fatal: fatal}
	}
	return schema.Migrate(t.Context(), e, l.Raw())
}

func TestMigrationThatIsKilledHalfwayLosesNothing(t *testing.T) {
	if place := os.Getenv(placeVariable); place != "" {
		modernc.MustRegisterScalarFunction("die", 0, func(*modernc.FunctionContext, []driver.Value) (driver.Value, error) {
			return nil, syscall.Kill(os.Getpid(), syscall.SIGKILL)
		})
		t.Fatal(migrate(t, place, "SELECT die()"))
	}

	t.Parallel()
	place := filepath.Join(t.TempDir(), "store.db")
	checkKilledMigration(t, place, func() {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), placeVariable+"="+place)
		if out, err := child.CombinedOutput(); err == nil || !strings.Contains(err.Error(), "killed") {
			t.Fatalf("the migration was not killed: %v: %s", err, out)
		}
	})
}

// checkKilledMigration fills a store of the last release with two rows of each family.
func checkKilledMigration(t *testing.T, place string, migrateAndDie func()) {
	ctx := t.Context()
	steps, err := schema.Steps(0)
	must(t, err)
	tables, err := schema.ListTables()
	must(t, err)
	var families []string
	for _, table := range tables {
		if name, isFamily := strings.CutSuffix(table, "_rows"); isFamily {
			families = append(families, strings.Replace(name, "sso_", "sso-", 1)+"/")
		}
	}
	e, err := store.EngineOf(place)
	must(t, err)
	connect := func(use func(l engine.Link)) {
		l, err := e.Connect(ctx)
		must(t, err)
		defer l.Close()
		use(l)
	}
	expectRows := func(when string, table meta.Table) {
		for _, prefix := range families {
			want := []string{prefix + "a/é", prefix + "b"}
			if got, err := metatest.Below(ctx, table, prefix); !slices.Equal(got, want) {
				t.Errorf("%s, %s has %q, %v; want %q", when, prefix, got, err, want)
			}
		}
	}

	connect(func(l engine.Link) {
		text := e.TranslateDDL(strings.Join(steps[:schemaOfRelease], "\n"))
		for _, prefix := range families {
			text += strings.ReplaceAll("INSERT INTO meta VALUES ('Pb', 'Pb'), ('Pa/é', 'Pa/é');", "P", prefix)
		}
		must(t, schema.Step(ctx, l.Raw(), text, schemaOfRelease))
	})
	migrateAndDie()
	connect(func(l engine.Link) { expectRows("after the kill", meta.OnUnmigrated(l.Raw())) })

	must(t, migrate(t, place, ""))
	connect(func(l engine.Link) {
		expectRows("after the next start", meta.On(l.Raw()))
		if text, err := metatest.Get(ctx, meta.On(l.Raw()), "booted/a/é"); text != "booted/a/é" {
			t.Errorf("an id with a slash has %q, %v", text, err)
		}
		left, err := scan.All(ctx, scan.On(l.Raw()), scan.Text, "SELECT name FROM meta WHERE name LIKE '%/%'")
		if len(left) > 0 || err != nil {
			t.Errorf("the table meta still has %q, %v", left, err)
		}
	})
}
