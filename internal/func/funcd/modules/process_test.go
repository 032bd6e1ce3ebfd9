package modules_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// sleeper starts a process of that name.
func sleeper(t *testing.T, name string) *exec.Cmd {
	t.Helper()
	file := t.TempDir() + "/" + name
	if err := os.Symlink("/usr/bin/sleep", file); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(file, "1000")
	cmd.Env = []string{"FUNC_SECRET=x"}
	if err := cmd.Start(); err != nil { // returns when the new program runs
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return cmd
}

func TestMemory(t *testing.T) {
	m := newMachine(t)
	rows := m.get(t, "process.mem").([]any)
	if len(rows) < 2 {
		t.Fatalf("process.mem = %v", rows)
	}
	size := regexp.MustCompile(`^\d{1,3}\.\d [KMGT]iB$`)
	for i, row := range rows {
		r := row.([]any)
		last := i == len(rows)-1
		if len(r) != 4 || size.MatchString(r[3].(string)) != last || size.MatchString(r[2].(string)) == last {
			t.Errorf("row %d is %q", i, r)
		}
	}
	if load := m.get(t, "process.loadavg").([]any); len(load) != 5 || !strings.Contains(load[3].(string), "/") {
		t.Errorf("process.loadavg = %v", load)
	}
	sleeper(t, "func-three")
	found := m.get(t, "process.grep", "FUNC-three").(map[string]any)
	if len(found["func.minion.modules.process.info"].([]any)) != 1 {
		t.Errorf("process.grep = %v", found)
	}
}
