package repotest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// checkout is a small repository with our Makefile and some of our scripts.
type checkout struct {
	t   *testing.T
	dir string
}

// newCheckout commits them with an empty module.
func newCheckout(t *testing.T) checkout {
	t.Helper()
	c := checkout{t, t.TempDir()}
	for _, name := range []string{"Makefile", "VERSION", "tools/fuzz.sh", "tools/version.sh"} {
		text, err := os.ReadFile(filepath.Join(top, name))
		if err != nil {
			t.Fatal(err)
		}
		c.write(name, string(text))
	}
	c.write("go.mod", "module m\n")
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
