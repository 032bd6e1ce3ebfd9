package steps_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"dominion/internal/work/steps"
)

func TestCopyMeansTheSameFromEveryDirectory(t *testing.T) {
	top := t.TempDir()
	if err := errors.Join(os.MkdirAll(top+"/repo/shop/site/empty", 0o755), os.Symlink("repo/shop", top+"/link"),
		os.WriteFile(top+"/repo/shop/site/index", []byte("text"), 0o644)); err != nil {
		t.Fatal(err)
	}
	for step, want := range map[string]string{
		"., to: /srv/www/":             "use to: /srv/www/NAME, or to: /srv/www to",
		"./, to: /srv/www/":            "/srv/www/NAME",
		".., to: /srv/www/":            "/srv/www/NAME",
		"site/.., to: /srv/www/":       "/srv/www/NAME",
		"., to: /srv/www":              `"path":"/srv/www"`,
		"site/., to: /srv/www":         `"path":"/srv/www"`,
		"site/., to: /srv/www/":        `"path":"/srv/www/site"`,
		"site/, to: /srv/www/":         `"path":"/srv/www/site"`,
		"../shop/site, to: /srv/www/":  `"path":"/srv/www/site"`,
		"site, to: /srv/www":           "add max_delete",
		"site/empty, to: /srv/www/":    "has no files",
		"site/index, to: /srv/www/":    "requires a directory",
		top + "/link/., to: /srv/www/": `"path":"/srv/www"`,
	} {
		for _, way := range [][2]string{{"/repo", "shop/"}, {"/repo/shop", ""}, {"", "link/"}, {"/link/site", "../"}} {
			t.Chdir(top + way[0])
			text := strings.NewReader("- {copy: " + step + ", with: {delete: true}}")
			var got string
			if f, err := steps.ReadFile(way[1]+"s.yaml", text, steps.MethodsIn(builtIn())); err != nil {
				got = err.Error()
			} else {
				got = string(f.Steps[0].With)
			}
			if !strings.Contains(got, want) {
				t.Errorf("%s, by way of %q, gives %s; want %s", step, way, got, want)
			}
		}
	}
}

func TestSparedFilesStayOutOfTheList(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("index", []byte("text"), 0o644),
		os.WriteFile("dump", make([]byte, 2*steps.MaxInline), 0o644)); err != nil {
		t.Fatal(err)
	}
	f := read(t, "- {copy: ., to: /srv/app, with: {spare: [/dump]}}")
	if len(f.Files) != 2 || len(f.Uploads) != 0 {
		t.Errorf("the list has %d files and the uploads %v; want only index and the manifest", len(f.Files), f.Uploads)
	}
}
