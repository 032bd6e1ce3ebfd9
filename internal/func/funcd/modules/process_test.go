//go:build system

package modules_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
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

func TestProcess(t *testing.T) {
	m := newMachine(t)
	const kind = "failed: func.minion.codes.FuncException: "
	cmd := sleeper(t, "func-one")
	pid := fmt.Sprint(cmd.Process.Pid)
	line := m.get(t, "process.info", "-o pid,comm -p "+pid)
	if b, _ := json.Marshal(line); string(b) != `[["PID","COMMAND"],["`+pid+`","func-one"],[]]` {
		t.Errorf("process.info = %s", b)
	}
	if all := m.get(t, "process.info").([]any); len(all) < 3 || len(all[0].([]any)) < 10 || len(all[len(all)-1].([]any)) != 0 {
		t.Errorf("process.info = %v", all)
	}
	if _, err := m.call(t, "process.info", "--nosuch; touch /tmp/x"); err == nil || !strings.HasPrefix(err.Error(), kind+"error: ") {
		t.Errorf("process.info with a wrong flag: %v", err)
	}

	if os.Geteuid() == 0 {
		env, err := json.Marshal(m.get(t, "process.info", "axeww"))
		if err != nil || !strings.Contains(string(env), "func-one") || strings.Contains(string(env), "FUNC_SECRET") {
			t.Errorf("process.info does not show a process, or shows its environment: %v", err)
		}
	}

	m.gives(t, `0`, "process.kill", pid, "0")
	m.gives(t, `1`, "process.kill", pid, "NOSUCH")
	m.gives(t, `0`, "process.kill", pid, "-USR1")
	if err := cmd.Wait(); err == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGUSR1 {
		t.Errorf("it ended with %v; want a SIGUSR1", err)
	}
	m.gives(t, `1`, "process.kill", pid)
	m.gives(t, `1`, "process.kill", "x")
	m.fails(t, kind+"Killing pid group 0 not permitted", "process.kill", "0")
	m.fails(t, kind+"Killing pid group 1 not permitted", "process.kill", "-1", "9")

	cmd = sleeper(t, "func-two")
	m.gives(t, `1`, "process.pkill", "^unc-tw")
	m.gives(t, `2`, "process.pkill", "(")
	m.gives(t, `2`, "process.pkill", "")
	m.gives(t, `0`, "process.pkill", "unc-tw.$", "-9")
	if err := cmd.Wait(); err == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("it ended with %v; want a SIGKILL", err)
	}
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
