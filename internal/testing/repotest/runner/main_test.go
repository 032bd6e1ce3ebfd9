package main

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/wait"
)

// sampleHead begins a file of tests. Each test calls begin, which counts its runs in a file.
const sampleHead = `package p

import (
	"os"
	"os/signal"
	"testing"
)

var isDeaf = signal.Ignored(os.Interrupt)

const late = "` + wait.TimedOut + `no answer"

func begin(t *testing.T) (first bool) {
	runs, _ := os.ReadFile(t.Name())
	os.WriteFile(t.Name(), append(runs, 'x'), 0o600)
	return len(runs) == 0
}
`

// enterSample makes a module with one file of tests the working directory.
func enterSample(t *testing.T, source string) {
	t.Chdir(t.TempDir())
	t.Setenv("DOMINION_ONLY", "")
	screen, err := os.Create("screen") // The sample's failures must not look like this test's.
	err = errors.Join(err, os.Mkdir("p", 0o700), os.Mkdir(".test", 0o700),
		os.WriteFile("go.mod", []byte("module dominion\n"), 0o600), os.WriteFile("p/p_test.go", []byte(source), 0o600))
	if err != nil {
		t.Fatal(err)
	}

	stdout := os.Stdout
	os.Stdout = screen
	t.Cleanup(func() {
		os.Stdout = stdout
		screen.Close()
	})
}

// runSample runs a module with one file of tests, and returns the summary.
func runSample(t *testing.T, source string, args ...string) (string, error) {
	enterSample(t, source)
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt) // As in main; children then do not ignore it.
	defer stop()
	err := dispatch(ctx, args)
	summary, _ := os.ReadFile(".test/summary")
	return string(summary), err
}

func TestOnlyATimeoutIsRepeated(t *testing.T) {
	const lateSubtest = `t.Run("a", func(t *testing.T) { t.Fatal(late) }); `
	cases := []struct {
		name, firstRun   string
		repeated, failed bool
	}{
		{"Good", `if isDeaf { t.Error("Ctrl-C is ignored") }`, false, false},
		{"Late", `t.Log("DOMINION_SEED=1"); t.Fatal(late)`, true, false},
		{"SubtestLate", lateSubtest + `} else { t.Run("a", func(*testing.T) {})`, true, false},
		{"AlwaysLate", `t.Fatal(late) } else { t.Fatal(late)`, true, true},
		{"Wrong", `t.Error("2; want 1")`, false, true},
		{"BeforeWrong", `t.Error("2; want 1"); t.Fatal(late)`, false, true},
		{"CleanupWrong", `t.Cleanup(func() { t.Error("a leak") }); t.Fatal(late)`, false, true},
		{"ParentWrong", lateSubtest + `t.Error("2; want 1")`, false, true},
		{"SiblingSilent", lateSubtest + `t.Run("b", func(t *testing.T) { t.Fail() })`, false, true},
		{"UnfinishedLine", `print("abc"); t.Error("2; want 1"); t.Fatal(late)`, false, true},
		{"ThenSkipped", `t.Fatal(late) } else { t.Skip("it needs root")`, true, true},
		{"Killed", `self, _ := os.FindProcess(os.Getpid()); self.Kill(); select {}`, false, true},
		{"Panic", `t.Error(late); panic("a bug")`, false, true},
		{"Talkative", `for i := 0; i < 80; i++ { t.Log("note") }; t.Fatal("the cause")`, false, true},
		{"LeavesChild", `child, _ := os.StartProcess("/bin/sleep", []string{"sleep", "600"}, &os.ProcAttr{})
			t.Fatal("child", child.Pid)`, false, true},
		{"Exit", `t.Error(late); os.Exit(3)`, false, true},
	}
	source := "//go:build system\n\n" + sampleHead
	for _, c := range cases {
		source += fmt.Sprintf("func Test%s(t *testing.T) { if begin(t) { %s } }\n", c.name, c.firstRun)
	}

	summary, err := runSample(t, source, "test-system")
	for _, want := range []string{
		`REPEATED p TestLate\n.*no answer\n`, `FAILED p TestParentWrong\n.*want 1\n`, `TestKilled: .*signal: killed`,
		`the cause`,
	} {
		if !errors.Is(err, errFailed) || !matchAny(want)(summary) {
			t.Errorf("%v; want a failure, and %s in:\n%s", err, want, summary)
		}
	}
	child := regexp.MustCompile(`child (\d+)`).FindStringSubmatch(summary)[1]
	wait.Until(t, "the child of a test is killed", func() bool {
		words, _ := os.ReadFile("/proc/" + child + "/cmdline")
		return !strings.HasPrefix(string(words), "sleep")
	})
	for _, c := range cases {
		runs, _ := os.ReadFile("p/Test" + c.name)
		named := strings.Contains(summary, "REPEATED p Test"+c.name)
		failed := strings.Contains(summary, "FAILED p Test"+c.name)
		if string(runs) != map[bool]string{false: "x", true: "xx"}[c.repeated] || named != c.repeated || failed != c.failed {
			t.Errorf("%d runs; want %+v\n%s", len(runs), c, summary)
		}
	}
}

func TestPlannedTestThatDoesNotRunIsAFailure(t *testing.T) {
	source := "//go:build system\n\n" + sampleHead + "func TestMain(*testing.M) {}\nfunc TestX(*testing.T) {}\n"
	summary, err := runSample(t, source, "test-system")
	if err == nil || !strings.Contains(summary, "TestX did not run") {
		t.Errorf("%v; want a failure that names TestX\n%s", err, summary)
	}
}

func TestUnitRunFailsUnlessTestsPass(t *testing.T) {
	for _, tt := range []struct{ name, source, want string }{
		{"good", `func TestX(t *testing.T) {}`, "1 passed, 0 failed"},
		{"late once", `func TestX(t *testing.T) { if begin(t) { t.Fatal(late) } }`, "0 passed, 1 failed"},
		{"not built", `func TestX(t *testing.T) { missing() }`, "0 passed, 1 failed"},
		{"no test", ``, "0 passed, 1 failed"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			summary, err := runSample(t, sampleHead+tt.source, "test", "./...")
			if (err == nil) != (tt.name == "good") || !strings.HasSuffix(summary, "test: "+tt.want+", 0 skipped\n") {
				t.Errorf("%v; want %s\n%s", err, tt.want, summary)
			}
		})
	}
}

func TestUnitSummaryHasNoFigures(t *testing.T) {
	summary, err := runSample(t, sampleHead+`func TestX(t *testing.T) { t.Log("figure: 7 bytes") }`, "test", "./...")
	if err != nil || strings.Contains(summary, "7 bytes") {
		t.Errorf("%v; want only counts\n%s", err, summary)
	}
}

func TestNoTestInheritsTheDevelopersFleet(t *testing.T) {
	t.Setenv("DOMINION_STATE", t.TempDir())
	t.Setenv("DOMINION_CONTEXT", "production")
	source := sampleHead + `func TestX(t *testing.T) {
		if got := os.ExpandEnv("$DOMINION_STATE$DOMINION_CONTEXT"); got != "" { t.Error(got) }
	}`
	if summary, err := runSample(t, source, "test", "./..."); err != nil {
		t.Errorf("%v\n%s", err, summary)
	}
}

func TestOnlyQuickTakesResultsFromTheCache(t *testing.T) {
	outside := t.TempDir() // The cache ignores files outside the module.
	source := sampleHead + fmt.Sprintf(`func TestX(t *testing.T) { os.MkdirTemp(%q, "") }`, outside)
	enterSample(t, source)
	for _, step := range []struct {
		name string
		runs int
	}{{"quick", 1}, {"quick", 1}, {"test", 2}, {"test", 3}} {
		err := dispatch(t.Context(), []string{step.name, "./..."})
		if runs, _ := os.ReadDir(outside); err != nil || len(runs) != step.runs {
			t.Fatalf("after %s the test has run %d times (%v); want %d", step.name, len(runs), err, step.runs)
		}
	}
}

func TestQuickStopsAtTheFirstFailure(t *testing.T) {
	enterSample(t, sampleHead+"func TestX(t *testing.T) { t.Fail() }\nfunc TestY(t *testing.T) { begin(t) }")
	if err := os.CopyFS("q", os.DirFS("p")); err != nil {
		t.Fatal(err)
	}

	err := dispatch(t.Context(), []string{"quick", "-p=1", "./..."})
	summary, _ := os.ReadFile(".test/summary")
	if !errors.Is(err, errFailed) || !matchAny(`(?s)FAILED p TestX.* 0 passed, 1 failed`)(string(summary)) {
		t.Errorf("%v; want the first test's failure, and no other result\n%s", err, summary)
	}
}

func TestSkipForAMissingToolIsFound(t *testing.T) {
	t.Setenv("CI", "true")
	for reason, missing := range map[string]bool{
		"SKIPPED: python3 is not installed":                            true,
		`SKIPPED TestRoot: exec: "rpm": executable file not found`:     true,
		"SKIPPED TestX: it needs root and debootstrap":                 true,
		"softhsm2 is missing":                                          true,
		"SKIPPED TestX: it needs root, to make a network namespace":    false,
		"SKIPPED TestX/Vlan: this kernel has no tagged networks: none": false,
		night.Reason: false,
	} {
		for target, want := range map[string]bool{"test": true, "test-system": missing} {
			r, skipped := &report{name: target}, &result{name: "TestX", action: skip}
			skipped.output.WriteString("    x_test.go:1: " + reason + "\n")
			r.addSkip(skipped)
			if got := r.failed > 0; got != want {
				t.Errorf("%s fails for %q: %t; want %t", target, reason, got, want)
			}
		}
	}
}
