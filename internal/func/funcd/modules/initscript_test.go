package modules

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/func/funcd"
)

// TestInitScripts: a machine without systemd has scripts, whose exit status is the
// answer.
func TestInitScripts(t *testing.T) {
	dir := t.TempDir()
	m := machine{booted: dir + "/none", scripts: dir + "/init.d", links: dir}
	for name, text := range map[string]string{
		"init.d/one":        "#!/bin/sh\ncase $1 in status) echo one runs;; stop) exit 4;; *) echo $1 >>" + dir + "/log; sleep 1000 & echo $! >" + dir + "/pid;; esac\n",
		"init.d/two":        "#!/bin/sh\n[ $1 = status ] && exit 3\n",
		"init.d/odd":        "#!/bin/sh\n[ $1 = status ] && exit 150\n",
		"init.d/rc":         "#!/bin/sh\ntouch " + dir + "/must-not-run\n",
		"init.d/README":     "about the status of scripts\n",
		"rc3.d/S20one":      "",
		"rc.d/rc5.d/S01one": "",
		"rc5.d/K20two":      "",
		"rc5.d/S20twofold":  "",
	} {
		file := dir + "/" + name
		if err := os.MkdirAll(file[:strings.LastIndexByte(file, '/')], 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if why := m.module().Missing(); why != "" {
		t.Errorf("the module is missing: %s", why)
	}
	if why := (machine{booted: dir + "/none", scripts: dir + "/none"}).module().Missing(); why == "" {
		t.Error("the module is there without systemd and scripts")
	}
	methods := map[string]funcd.Method{}
	for _, x := range m.module().Methods {
		methods[x.Name] = x
	}
	off := `["0:off","1:off","2:off","3:off","4:off","5:off","6:off"]`
	running := `[["odd","stopped",""],["one","running","one runs"],["two","stopped",""]]`
	enabled := `[["odd",` + off + `],["one",["0:off","1:off","2:off","3:on","4:off","5:on","6:off"]],["two",` + off + `]]`
	for _, test := range []struct{ method, arg, want string }{
		{"status", " one ", `0`},
		{"status", "two", `3`},
		{"stop", "one", `4`},
		{"start", "one", `0`},
		{"start", "three", "func.minion.codes.FuncException: Service not installed: three"},
		{"start", "../log", "func.minion.codes.FuncException: Service not installed: ../log"},
		{"get_running", "", running},
		{"get_enabled", "", enabled},
		{"inventory", "", `{"enabled":` + enabled + `,"running":` + running + `}`},
		{"grep", "TW", `{"func.minion.modules.service.get_enabled":[["two",` + off + `]],"func.minion.modules.service.get_running":[["two","stopped",""]]}`},
	} {
		got, err := methods[test.method].Run(t.Context(), &funcd.Env{}, []any{test.arg})
		b, _ := json.Marshal(got)
		if err != nil {
			b = []byte(err.Error())
		}
		if string(b) != test.want {
			t.Errorf("%s %q = %s; want %s", test.method, test.arg, b, test.want)
		}
	}
	log, err := os.ReadFile(dir + "/log")
	if err != nil || string(log) != "start\n" {
		t.Errorf("the script was called with %q, %v; want start", log, err)
	}
	daemon, err := os.ReadFile(dir + "/pid")
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(daemon)))
	if err != nil || syscall.Kill(pid, syscall.SIGKILL) != nil {
		t.Errorf("what the script started does not go on: %q, %v", daemon, err)
	}
	if _, err := os.Stat(dir + "/must-not-run"); err == nil {
		t.Error("a script that knows no status was asked for it")
	}
}
