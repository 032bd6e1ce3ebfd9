package templatetest

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/store/schema"
	"dominion/internal/store/sqlite"
)

// Open would silently migrate a template that lacks its tables.
func TestTemplateNeedsNoMigration(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	template, err := readTemplate()
	must(err)
	file := sqlite.File(filepath.Join(t.TempDir(), "store.db"))
	must(os.WriteFile(string(file), template, 0o600))
	link, err := file.Connect(t.Context())
	must(err)
	defer link.Close()

	steps, err := schema.Steps(0)
	must(err)
	if got, err := schema.Version(t.Context(), file, link.Raw()); err != nil || got != len(steps) {
		t.Errorf("the template has schema version %d, %v; want %d", got, err, len(steps))
	}
}
