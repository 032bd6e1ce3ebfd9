package modules_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// get calls a method that must not fail.
func (m *machine) get(t testing.TB, name string, args ...any) any {
	t.Helper()
	got, err := m.call(t, name, args...)
	if err != nil {
		t.Fatalf("%s%v: %v", name, args, err)
	}
	return got
}

// has reports whether a list has an element that is want in JSON.
func has(list any, want string) bool {
	all, _ := list.([]any)
	return slices.ContainsFunc(all, func(v any) bool {
		b, _ := json.Marshal(v)
		return string(b) == want
	})
}

func TestDiskUsage(t *testing.T) {
	m := newMachine(t)
	out, err := exec.Command("/usr/bin/df", "-PT", "/").Output()
	if err != nil {
		t.Fatal(err)
	}
	f := strings.Fields(strings.Split(string(out), "\n")[1])
	for _, args := range [][]any{{}, {"/"}, {f[0]}} {
		got, ok := m.get(t, "disk.usage", args...).(map[string]any)["/"].(map[string]any)
		// What is used changes while the test runs.
		if !ok || got["device"] != f[0] || got["fstype"] != f[1] || got["total"] != f[2] || len(got) != 6 {
			t.Errorf("disk.usage%v: / has %v; df says %s", args, got, f)
		}
		if _, ok := got["percentage"].(json.Number); !ok || fmt.Sprintf("%T %T", got["used"], got["available"]) != "string string" {
			t.Errorf("disk.usage%v: / has %v; want texts and a number", args, got)
		}
	}
	if _, err := m.call(t, "disk.usage", "/; touch /tmp/x"); err == nil {
		t.Error("a partition that is not there is no error")
	}
}

func TestCPU(t *testing.T) {
	m := newMachine(t)
	all := m.get(t, "cpu.jiffies").(map[string]any)
	if len(all) != runtime.NumCPU()+1 && all["cpu0"] == nil {
		t.Errorf("there are %d entries", len(all))
	}
	sum, total := int64(0), int64(0)
	for field, v := range all["cpu"].(map[string]any) {
		n, err := v.(json.Number).Int64()
		if err != nil {
			t.Fatal(err)
		}
		switch field {
		case "total":
			total = n
		case "guest", "guest_nice":
		default:
			sum += n
		}
	}
	if user := all["cpu"].(map[string]any)["user"]; user == nil || sum != total || total == 0 {
		t.Errorf("user is %v, the sum %d, the total %d", user, sum, total)
	}
	percent := 0.0
	for field, v := range m.get(t, "cpu.usage", "0.2").(map[string]any)["cpu"].(map[string]any) {
		if f, err := v.(json.Number).Float64(); err == nil && !strings.HasPrefix(field, "guest") {
			percent += f
		}
	}
	if percent < 99 || percent > 101 {
		t.Errorf("the parts are %v per cent together", percent)
	}
	m.fails(t, "failed: func.minion.codes.FuncException: sampletime maximum is 18", "cpu.usage", "19")
}

func listenOnLoopback(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	return port
}

func TestNetwork(t *testing.T) {
	m, port := newMachine(t), listenOnLoopback(t)
	m.gives(t, fmt.Sprintf(`[0, "connection to 127.0.0.1:%s succeeded"]`, port), "networktest.isportopen", "127.0.0.1", port)
	m.gives(t, `[1, ["connection to 127.0.0.1:1 failed", "dial tcp 127.0.0.1:1: connect: connection refused"]]`, "networktest.isportopen", "127.0.0.1", 1)
	m.fails(t, "failed: func.minion.codes.FuncException: You must define a count with -c!", "networktest.ping", "localhost")

	self, _ := os.ReadFile("/proc/self/cmdline")
	command := strings.ReplaceAll(strings.TrimRight(string(self), "\x00"), "\x00", " ")
	command = command[:min(len(command), 1024)]
	ports := m.get(t, "portinfo.listenports")
	if head, _ := json.Marshal(ports.([]any)[0]); string(head) != `["# addr:port","protocol","command [args]"]` {
		t.Errorf("the headline is %s", head)
	}
	want, _ := json.Marshal([]string{"127.0.0.1:" + port, "tcp", command})
	if !has(ports, string(want)) {
		t.Errorf("portinfo.listenports = %v; want %s among them", ports, want)
	}
	if text := m.get(t, "portinfo.inventory").(string); !strings.HasPrefix(text, "# addr:port\tprotocol\tcommand [args]\n") || !strings.Contains(text, "\n127.0.0.1:"+port+"\ttcp\t") {
		t.Errorf("portinfo.inventory = %q", text)
	}
	m.gives(t, fmt.Sprintf("%q", command), "portinfo.cmdline", os.Getpid())
}

func TestSysctl(t *testing.T) {
	m := newMachine(t)
	kernel, err := os.ReadFile("/proc/sys/kernel/ostype")
	if err != nil {
		t.Fatal(err)
	}
	value := strings.TrimSpace(string(kernel))
	m.gives(t, fmt.Sprintf(`[%q]`, value), "sysctl.get", "kernel.ostype")
	m.gives(t, `[""]`, "sysctl.get", "kernel.nothing")
	m.gives(t, `[""]`, "sysctl.set", "kernel.ostype", "x")
	if !has(m.get(t, "sysctl.list"), fmt.Sprintf("%q", "kernel.ostype = "+value)) {
		t.Error("sysctl.list has no kernel.ostype")
	}
	m.gives(t, fmt.Sprintf(`{"func.minion.modules.sysctl.list": [%q]}`, "kernel.ostype = "+value), "sysctl.grep", "OSTYPE")
}

func TestArguments(t *testing.T) {
	m := newMachine(t)
	m.gives(t, `["device", "dir", "type", "options", "createdir"]`, "func_getargs.get", "mount", "mount")
	m.gives(t, `["name", "now", "dry_run", "settle"]`, "func_getargs.get", "service", "enable") // a built-in one
	m.gives(t, `[]`, "func_getargs.get", "test", "ping")
	m.fails(t, "failed: func.minion.codes.InvalidMethodException: ", "func_getargs.get", "test", "nothing")
	m.fails(t, "failed: func.minion.codes.ModuleNotFoundException: ", "func_getargs.get", "nothing", "x")
}
