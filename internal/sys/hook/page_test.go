package hook

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The example of docs/operate/monitoring.md does what the page says.
func TestPage(t *testing.T) {
	b, err := os.ReadFile("../../../docs/operate/monitoring.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(b), "```sh\n")
	text, _, ok := strings.Cut(text, "```")
	if !ok {
		t.Fatal("the page has no example")
	}
	dir, list := t.TempDir(), filepath.Join(t.TempDir(), "machines")
	if err := os.MkdirAll(filepath.Join(dir, "sign/pre"), 0o755); err != nil {
		t.Fatal(err)
	}
	for file, text := range map[string]string{filepath.Join(dir, "sign/pre/10-inventory"): strings.ReplaceAll(text, "/srv/inventory/machines", list), list: "web1\nweb2\n"} {
		if err := os.WriteFile(file, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	r := New(dir, nil)
	if err := r.Run(t.Context(), "sign/pre", []string{"web1"}, nil, nil); err != nil {
		t.Error(err)
	}
	err = r.Run(t.Context(), "sign/pre", []string{"web9"}, nil, nil)
	if want := "10-inventory: exit 1: web9 is not in the inventory"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("web9: %v; want %q", err, want)
	}
}
