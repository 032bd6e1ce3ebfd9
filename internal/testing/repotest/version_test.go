package repotest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// wantVersion checks the version of the source in a folder. COMMIT stands for the checkout's last commit.
func (c checkout) wantVersion(dir, want string) {
	c.t.Helper()
	want = strings.ReplaceAll(want, "COMMIT", strings.TrimSpace(c.mustRun("git rev-parse --short=7 HEAD")))
	if got := strings.TrimSpace(c.mustRun(dir + "/tools/version.sh --dirty")); got != want {
		c.t.Errorf("the version in %s is %s; want %s", dir, got, want)
	}
}

func TestVersionComesFromItsFileWithOrWithoutHistory(t *testing.T) {
	t.Parallel()
	c := newCheckout(t)
	for _, step := range []struct{ change, whole, shallow, archive string }{
		{"echo 1.2.0-rc1 >VERSION", "1.2.0~rc1", "1.2.0~rc1", "1.2.0~rc1"},
		{"echo 1.2.0 >VERSION", "1.2.0", "1.2.0", "1.2.0"},
		{"echo 1.2.0+ >VERSION", "1.2.0+1.gCOMMIT", "1.2.0+0.gCOMMIT", "1.2.0+0"},
		{"git tag v9.0.0 && echo >>go.mod", "1.2.0+2.gCOMMIT", "1.2.0+0.gCOMMIT", "1.2.0+0"},
		{"echo 1.3.0 >VERSION", "1.3.0", "1.3.0", "1.3.0"},
	} {
		c.mustRun(step.change + " && " + gitCommit)
		c.wantVersion(".", step.whole)

		c.mustRun(`rm -rf shallow && git clone -q --depth 1 "file://$PWD" shallow`)
		c.wantVersion("shallow", step.shallow)

		for _, dir := range []string{"inside", t.TempDir()} {
			c.mustRun("mkdir -p " + dir + " && git archive HEAD | tar -xf - -C " + dir)
			c.wantVersion(dir, step.archive)
		}
	}
}

func TestChangedReleaseHasAnotherVersion(t *testing.T) {
	t.Parallel()
	c := newCheckout(t)
	c.mustRun("echo 1.2.0 >VERSION && " + gitCommit + " && echo >>go.mod")
	c.wantVersion(".", "1.2.0.dirty")

	c.mustRun(gitCommit)
	c.wantVersion(".", "1.2.0+1.gCOMMIT")

	c.mustRun("echo 1.3.0 >VERSION")
	c.wantVersion(".", "1.3.0.dirty")
}

func TestEveryReleaseHasAVersionAChangelogAndStoredData(t *testing.T) {
	t.Parallel()
	version, err := os.ReadFile(filepath.Join(top, "VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	changelog, err := os.ReadFile(filepath.Join(top, "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}

	number, isLater := strings.CutSuffix(strings.TrimSpace(string(version)), "+")
	headings := regexp.MustCompile(`(?m)^## (\d.*)`).FindAllStringSubmatch(string(changelog), -1)
	if len(headings) == 0 || headings[0][1] != number {
		t.Errorf("CHANGELOG.md has the releases %q; want %s first, as in VERSION", headings, number)
	}
	if !isLater && strings.Contains(string(changelog), "\n## Unreleased\n") {
		t.Errorf("CHANGELOG.md has unreleased changes, so VERSION must be %s+", number)
	}

	for _, heading := range headings {
		release := heading[1]
		if release == number && !isLater {
			continue // Its data is made from its commit.
		}
		if _, err := os.Stat(filepath.Join(top, "internal/testing/systemtest/testdata/stored", release)); err != nil {
			t.Errorf("release %s has no stored data; tools/store-release.sh makes it: %v", release, err)
		}
	}
}

// pip builds the package from its folder, where it cannot run tools/version.sh.
func TestPythonPackageHasTheVersionOfASourceWithoutGit(t *testing.T) {
	t.Parallel()
	named, err := os.ReadFile(filepath.Join(top, "VERSION"))
	if err != nil {
		t.Fatal(err)
	}
	project, err := os.ReadFile(filepath.Join(top, "clients/python/pyproject.toml"))
	if err != nil {
		t.Fatal(err)
	}

	want := `version = "` + strings.NewReplacer("+", "+0", "-", "", "\n", "").Replace(string(named)) + `"`
	if !strings.Contains(string(project), "\n"+want) {
		t.Errorf("clients/python/pyproject.toml lacks the line %s", want)
	}
}
