//go:build system

package modules_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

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
