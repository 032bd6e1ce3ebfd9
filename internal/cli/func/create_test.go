//go:build system

package funccmd

import (
	"os"
	"os/exec"
	"testing"

	"dominion/internal/cli"
	"dominion/internal/modules/site"
	"dominion/module"
)

// What func-create-module writes is a module as it is, whatever is said of it.
func TestCreatedModuleIsOffered(t *testing.T) {
	for _, lang := range []string{"python", "sh"} {
		t.Run(lang, func(t *testing.T) {
			if _, err := exec.LookPath("python3"); err != nil && lang == "python" {
				t.Skip("SKIPPED: python3 is not installed")
			}
			t.Chdir(t.TempDir())
			a := &app{App: cli.NewApp(new(cli.Program), os.Stdin, os.Stdout, os.Stderr, os.Getenv)}
			m := newModule{name: "My import", doc: `It's "é" \n $(x) ` + "`y` {{.}} EOF", author: `"""`, methods: []string{"import", "main", "json"}, lang: lang}
			if err := a.createModule(&m); err != nil {
				t.Fatal(err)
			}
			dir, err := os.Getwd()
			if err != nil {
				t.Fatal(err)
			}
			s := site.New(site.Options{Dir: dir})
			s.Load(t.Context(), false)
			if o := s.Offer(); len(o.Disabled) > 0 || len(o.Methods) != 3 || o.Methods[0].ModuleDoc != m.doc {
				t.Fatalf("offered: %+v", o)
			}
			table, err := module.NewTable(s.Modules())
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range m.methods {
				method, ok := table.Lookup("my_import." + name)
				if !ok {
					t.Fatalf("no method %s", name)
				}
				out, err := method.Run(t.Context(), nil, nil)
				if want := `{"text":"` + name + ` does nothing yet"}`; err != nil || string(out) != want {
					t.Errorf("%s: %s, %v; want %s", name, out, err, want)
				}
			}
		})
	}
}
