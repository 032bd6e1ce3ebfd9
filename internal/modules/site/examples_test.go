package site

import (
	"os"
	"path/filepath"
	"testing"
)

// example returns the text of a module.
func example(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("../../../examples/modules", name))
	must(t, err)
	return string(b)
}
