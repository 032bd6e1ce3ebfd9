package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// checkout is a small repository with our Makefile and some of our scripts.
type checkout struct {
	t   *testing.T
	dir string
}

// newCheckout commits a module in which x/base is imported directly, indirectly, and by tests only.
func newCheckout(t *testing.T) checkout {
	t.Helper()
	c := checkout{t, t.TempDir()}
	for _, name := range []string{"Makefile", "tools/fuzz.sh", "tools/version.sh"} {
		text, err := os.ReadFile(filepath.Join(top, name))
		if err != nil {
			t.Fatal(err)
		}
		c.write(name, string(text))
	}
	for name, text := range map[string]string{
		"go.mod":              "module m\n",
		"docs/page.md":        "A page.\n",
		"x/base/a.go":         "package base\n",
		"x/sibling/a.go":      "package sibling\nimport _ `m/x/base`\n",
		"x/cousin/a_test.go":  "package cousin\nimport _ `m/top`\n",
		"direct/a.go":         "package direct\nimport _ `m/x/base`\n",
		"above/a.go":          "package above\nimport _ `m/direct`\n",
		"inner/a.go":          "package inner\n",
		"inner/a_test.go":     "package inner\nimport _ `m/x/base`\n",
		"outer/a_test.go":     "package outer_test\nimport _ `m/above`\n",
		"top/a.go":            "package top\nimport _ `m/above`\n",
		"topmost/a.go":        "package topmost\nimport _ `m/top`\n",
		"unrelated/a.go":      "package unrelated\nimport _ `m/inner`\n",
		"unrelated/a_test.go": "package unrelated\nconst page = `../docs/page.md`\n",
	} {
		c.write(name, strings.ReplaceAll(text, "`", `"`))
	}
	c.mustRun("git init -q && git add . && " + gitCommit)
	return c
}

const gitCommit = "git -c user.name=test -c user.email=test@example.org commit -qam change"

func (c checkout) write(name, text string) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		c.t.Fatal(err)
	}
}

func (c checkout) run(script string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), "sh", "-c", script)
	cmd.Dir, cmd.Stderr = c.dir, c.t.Output()
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GOFLAGS=", "GOWORK=off", "MAKEFLAGS=")
	out, err := cmd.Output()
	return string(out), err
}

func (c checkout) mustRun(script string) string {
	c.t.Helper()
	out, err := c.run(script)
	if err != nil {
		c.t.Fatalf("%s: %v", script, err)
	}
	return out
}
