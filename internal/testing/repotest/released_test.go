//go:build system

package repotest

import (
	"go/ast"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// promised lists the packages that users' programs may import.
const promised = "client confd call target module rollout delegation blob audit api/..."

func output(t *testing.T, dir string, argv ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%q: %v", argv, err)
	}
	return strings.TrimSpace(string(out))
}

// Programs that compiled with the last release compile today. The API's routes are constants of these packages.
func TestFleetReleasedPackages(t *testing.T) {
	t.Parallel()
	apidiff := filepath.Join(t.TempDir(), "apidiff")
	output(t, top, "go", "build", "-modfile=tools/go.mod", "-ldflags=-s -w", "-o", apidiff,
		"./internal/testing/repotest/testdata/apidiff")
	changes := output(t, top, apidiff, promised, program.LastReleaseSource(t))
	wantOnlyIntendedBreaks(t, strings.FieldsFunc(changes, func(r rune) bool { return r == '\n' }), intendedGoBreaks)
}

// These lists have the intended breaks since the last release. Empty them when there is a new one.
var (
	intendedGoBreaks = []string{
		`^\./api/apipb/apipbconnect\.FleetService(Client|Handler)\.AwaitSettled: added`,
		`^\./api/apipb/apipbconnect\.HistoryService(Client|Handler)\.ReadOutput: added`,
	}
	intendedAliasBreaks  = []string{`\.(ListLosers|IsTooOld) undefined`}                   // No document shows them.
	intendedPythonBreaks = []string{`\.copy has the default must_reconnect=False is gone`} // None implies it.
	intendedKeyBreaks    = []string{`^the json key (has_strings|takes_none|reading) is gone`}
)

// wantOnlyIntendedBreaks wants each break to match one of the patterns, and each pattern to match a break.
func wantOnlyIntendedBreaks(t *testing.T, breaks, patterns []string) {
	t.Helper()
	unexpected := slices.Clone(breaks)
	for _, pattern := range patterns {
		matches := regexp.MustCompile(pattern).MatchString
		if !slices.ContainsFunc(breaks, matches) {
			t.Errorf("no break matches %s; remove it from the list", pattern)
		}
		unexpected = slices.DeleteFunc(unexpected, matches)
	}
	for _, change := range unexpected {
		t.Errorf("since the last release: %s", change)
	}
}

// Python scripts find every public name and parameter of the last release.
func TestFleetReleasedPythonNames(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skipf("SKIPPED: %v", err)
	}
	names := func(t *testing.T, source string) []string {
		folder := filepath.Join(source, "clients/python")
		return strings.Split(output(t, ".", "python3", "-B", "-S", "testdata/public_names.py", folder), "\n")
	}
	today := names(t, top)
	if !slices.Contains(today, "dominion.Client.call") {
		t.Fatalf("dominion.Client.call is not among %q", today)
	}

	var breaks []string
	for _, name := range names(t, program.LastReleaseSource(t)) {
		if !slices.Contains(today, name) {
			breaks = append(breaks, name+" is gone")
		}
	}
	wantOnlyIntendedBreaks(t, breaks, intendedPythonBreaks)
}

// keys returns the configuration keys, JSON keys and message fields that struct tags name,
// each with a file that has it. Only generated types keep their names, so other keys are
// compared without their type.
func keys(files map[string]*ast.File) map[string]string {
	found := make(map[string]string)
	for path, f := range files {
		if strings.HasSuffix(path, "_test.go") || strings.Contains(path, "fleettest/") {
			continue
		}
		var message string
		for n := range ast.Preorder(f) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				message = f.Name.Name + "." + spec.Name.Name
			}
			field, ok := n.(*ast.Field)
			if !ok || field.Tag == nil {
				continue
			}
			tag := reflect.StructTag(strings.Trim(field.Tag.Value, "`"))
			if wire := tag.Get("protobuf"); wire != "" {
				found["field "+wire+" of "+message] = path
				continue
			}
			for _, format := range []string{"yaml", "json"} {
				if key, _, _ := strings.Cut(tag.Get(format), ","); key != "" {
					found[format+" key "+key] = path
				}
			}
		}
	}
	return found
}

func TestFleetReleasedKeys(t *testing.T) {
	t.Parallel()
	today := keys(parse(t, top, 0))

	var breaks []string
	for key, path := range keys(parse(t, program.LastReleaseSource(t), 0)) {
		if today[key] == "" {
			breaks = append(breaks, "the "+key+" is gone; the release has it in "+path)
		}
	}
	wantOnlyIntendedBreaks(t, breaks, intendedKeyBreaks)
}
