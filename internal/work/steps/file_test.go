package steps_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/work/steps"
	"dominion/module"
)

var builtIn = sync.OnceValue(func() map[string][]module.Schema {
	table, err := module.NewTable(minion.Modules(nil, nil))
	if err != nil {
		panic(err)
	}
	methods := make(map[string][]module.Schema)
	for _, s := range table.Schemas() {
		methods[s.Name] = []module.Schema{s}
	}
	return methods
})

func read(t *testing.T, text string) *steps.File {
	t.Helper()
	f, err := steps.ReadFile("s.yaml", strings.NewReader(text), steps.MethodsIn(builtIn()))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestValuesStayAsTheyWereTyped(t *testing.T) {
	const plain = "- run: [chmod, 0644, no, 1.10]\n  always: yes\n"
	for _, text := range []string{
		plain, "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"), "---\n# A comment.\n" + plain + "\n\n",
		"\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00",
		`[{"run": ["chmod", "0644", "no", "1.10"], "always": true}]`,
	} {
		const want = `{"steps":[{"call":"command.run","with":{"argv":["chmod","0644","no","1.10"]},` +
			`"timeout_ms":3600000,"always":true}]}`
		if got := read(t, text).Encode(); string(got) != want {
			t.Errorf("%q gives %s", text, got)
		}
	}
}

func TestMistakeNamesItsLineAndTheRightWord(t *testing.T) {
	for step, want := range map[string]string{
		"{run: a, alwys: true}":                        "always",
		"{run: a, delegate_to: lb1}":                   "use a separate order",
		"{run: a, name: say hi}":                       "as in id: say_hi",
		"{service: {name: a}}":                         "{call: MODULE.METHOD, with:",
		"{run: a, if: up.rc == 0}":                     "use steps.up.FIELD; available: ",
		"{run: a, when: failed}":                       "did you mean if?",
		"{call: package.upgrde}":                       "did you mean package.upgrade?",
		"{call: package.upgrade, with: {securty: on}}": "security",
		"{run: a, if: steps.up.chnged}":                "changed",
		"{run: a, id: me, if: steps.me.exit == 0}":     "steps.me",
		"{run: a, if: ! failed}":                       "in quotes",
		"{run: a, if: failed}":                         "always: true",
		"{run: a, if: status.up == 'OK'}":              `use "ok"`,
		"{run: a, id: up}":                             "step 1 already has the id up",
		"{run: a, retry: 1m}":                          "only a read-only method",
		"{run: a, timeout: 25h}":                       "at most 24h",
		"{run: a, run: b}":                             "duplicate key",
		"{run: a, call: test.ping}":                    "exactly one",
		"{run: []}":                                    "empty",
		"{call: reboot.now, with: {wait: false}}":      "omit wait",
		"{call: agent.upgrade}":                        "cannot be a step",
		"{call: terminal.open}":                        "cannot be a step",
		"{copy: list.go, to: etc}":                     "begin with a slash",
		"{script: missing.sh}":                         "no such file",
	} {
		_, err := steps.ReadFile("s.yaml", strings.NewReader("- {id: up, call: package.upgrade}\n- "+step), steps.MethodsIn(builtIn()))
		if err == nil || !strings.HasPrefix(err.Error(), "s.yaml:2") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", step, err, want)
		}
	}
}

func TestFileBeyondALimitIsRefused(t *testing.T) {
	read(t, strings.Repeat("- run: a\n", steps.MaxSteps))
	for want, text := range map[string]string{
		"the limit is 100":     strings.Repeat("- run: a\n", steps.MaxSteps+1),
		"larger than 1024 KiB": strings.Repeat("#\n", 1<<20),
		"limit is 512 KiB":     "- run: [&a " + strings.Repeat("x", 1e5) + strings.Repeat(", *a", 1e4) + "]",
	} {
		_, err := steps.ReadFile("s.yaml", strings.NewReader(text), steps.MethodsIn(builtIn()))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200v; want %q", err, want)
		}
	}
}

func TestExamplesAreValid(t *testing.T) {
	dir := t.TempDir()
	examples, _ := filepath.Glob("../../../examples/steps/*.yaml")
	if err := os.WriteFile(dir+"/site.pem", []byte("key"), 0o600); err != nil || len(examples) == 0 {
		t.Fatal(examples, err)
	}
	for _, name := range examples {
		text, _ := os.ReadFile(name)
		if _, err := steps.ReadFile(dir+"/"+filepath.Base(name), bytes.NewReader(text), steps.MethodsIn(builtIn())); err != nil {
			t.Error(err)
		}
	}
}

func plan(l *steps.List) *steps.Plan {
	return steps.NewPlan(l, func(method string) []module.Schema { return builtIn()[method] })
}

func FuzzMachineAcceptsWhatTheReaderDoes(f *testing.F) {
	f.Add("- {id: a, run: [b], with: {env: {A: b}}}\n- {call: test.ping, if: steps.a.exit == 0, retry: 1s}")
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "copy") || strings.Contains(text, "script") { // They would read this machine's files.
			return
		}
		file, err := steps.ReadFile("s.yaml", strings.NewReader(text), steps.MethodsIn(builtIn()))
		if err != nil {
			return
		}
		l, err := steps.Parse(file.Encode())
		if err == nil {
			err = plan(l).Check()
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}

func FuzzListHasABoundedLine(f *testing.F) {
	f.Add([]byte(`{"steps":[{"call":"test.ping","if":"!failed"}]}`), []byte(`{"steps":[{"status":"ok"}]}`))
	f.Fuzz(func(t *testing.T, args, output []byte) {
		l, err := steps.Parse(args)
		if steps.LastHeading(output); err != nil {
			return
		}
		p := plan(l)
		if l.Remotes(); p.Check() == nil {
			_, _ = p.StartAtFailure([]string{"m1"}, output)
		}
		if line := p.Line(nil); len(line) > module.MaxLine {
			t.Fatal(line)
		}
	})
}

func TestSignedCommandWithoutATimeoutKeepsItsMinute(t *testing.T) {
	list, err := steps.Parse([]byte(`{"steps":[{"call":"command.run","with":{"argv":["true"]}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	signed, fresh := steps.NewPlan(list, steps.MethodsIn(builtIn()).Find), read(t, "- run: [true]")
	if signed.LastTimeout() != time.Minute || fresh.LastTimeout() != time.Hour {
		t.Errorf("a signed step has %s, and a new one %s", signed.LastTimeout(), fresh.LastTimeout())
	}
}
