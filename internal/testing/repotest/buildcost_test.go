package repotest

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// These limits keep make test quick. Raise one only with a reason in the commit; docs/develop/budgets.md has
// the alternatives.
const (
	maxRecompilations = 10
	maxHeavyPrograms  = 78
)

// listTestPrograms returns the packages in each test program of the first tier, by the package that it tests.
// A package that is compiled for only this program has the form "PATH [TESTED.test]".
func listTestPrograms(t *testing.T) map[string][]string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-test", "-f", `{{.ImportPath}},{{join .Deps ","}}`, "./...")
	cmd.Dir, cmd.Stderr, cmd.Env = top, t.Output(), append(cmd.Environ(), "GOOS=linux")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}

	programs := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		packages := strings.Split(strings.TrimSpace(line), ",")
		if tested, ok := strings.CutSuffix(packages[0], ".test"); ok {
			programs[tested] = packages[1:]
		}
	}
	return programs
}

// isHeavyPackage matches the packages that bring the whole API into a program, which then takes seconds to link.
func isHeavyPackage(pkg string) bool {
	path, _, _ := strings.Cut(pkg, " ")
	return path == "dominion/client" || path == "dominion/internal/overlord/shared/core"
}

func TestFirstTierStaysCheapToBuild(t *testing.T) {
	t.Parallel()
	var recompiled, heavy []string
	for tested, packages := range listTestPrograms(t) {
		if slices.ContainsFunc(packages, isHeavyPackage) {
			heavy = append(heavy, tested)
		}
		for _, pkg := range packages {
			path, _, isVariant := strings.Cut(pkg, " ")
			if isVariant && path != tested && path != tested+"_test" {
				recompiled = append(recompiled, pkg)
			}
		}
	}

	for _, count := range []struct {
		what  string
		found []string
		limit int
	}{
		{"packages are compiled again for the tests of another one", recompiled, maxRecompilations},
		{"test programs link the client or the overlord's core", heavy, maxHeavyPrograms},
	} {
		if n := len(count.found); n == 0 || n > count.limit {
			slices.Sort(count.found)
			t.Errorf("%d %s; want 1 to %d, see docs/develop/budgets.md:\n%s",
				n, count.what, count.limit, strings.Join(count.found, "\n"))
		}
	}
}
