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
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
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

func TestMount(t *testing.T) {
	m, dir := newMachine(t), private(t)
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	if err := unix.Unshare(unix.CLONE_FS | unix.CLONE_NEWNS); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("SKIPPED a mount namespace of the test's own needs root: %v", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	point := dir + "/m"
	t.Cleanup(func() { _ = unix.Unmount(point, unix.MNT_DETACH) })
	m.gives(t, `false`, "mount.mount", "small", point, "tmpfs")
	m.gives(t, `true`, "mount.mount", "small", point, "tmpfs", "size=1m,noexec", "True")
	m.gives(t, `false`, "mount.mount", "small", point, "tmpfs", "size=1m", true) // the directory is there
	m.gives(t, `false`, "mount.mount", "other", point, "tmpfs")

	kernel, err := os.ReadFile("/proc/thread-self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	list := m.get(t, "mount.list")
	for line := range strings.Lines(string(kernel)) {
		f := strings.Fields(line)
		want, _ := json.Marshal(map[string]string{"device": f[0], "dir": f[1], "type": f[2], "options": f[3]})
		if !has(list, string(want)) && !strings.Contains(line, `\`) {
			t.Errorf("mount.list has no %s", want)
		}
	}
	m.gives(t, fmt.Sprintf(`{"func.minion.modules.mount.list": [{"dir": %q}]}`, point), "mount.grep", " "+strings.ToUpper(point))
	m.gives(t, `{}`, "mount.grep", "no such mount")

	busy := exec.Command("/usr/bin/sleep", "1000")
	busy.Dir = point
	if err := busy.Start(); err != nil {
		t.Fatal(err)
	}
	m.gives(t, `false`, "mount.umount", point)
	m.gives(t, `true`, "mount.umount", point, true)
	if err := busy.Wait(); err == nil || busy.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("who used it ended with %v; want a SIGKILL", err)
	}
	m.gives(t, `true`, "mount.umount", point, true)
	if has(m.get(t, "mount.inventory", false), point) {
		t.Error("it is still mounted")
	}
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

func TestNetstatListsAListener(t *testing.T) {
	if _, err := os.Stat("/usr/bin/netstat"); err != nil {
		t.Skip("SKIPPED networktest.netstat: netstat is not installed (Debian: net-tools)")
	}
	m, port := newMachine(t), listenOnLoopback(t)
	lines := m.get(t, "networktest.netstat", "-n", "-t", "-l").([]any)
	if len(lines) < 3 || lines[len(lines)-1] != "" || !strings.Contains(fmt.Sprint(lines), "127.0.0.1:"+port) {
		t.Errorf("netstat wrote %q", lines)
	}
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
	m.gives(t, `["name", "now", "dry_run"]`, "func_getargs.get", "service", "enable") // one of the machine's own
	m.gives(t, `[]`, "func_getargs.get", "test", "ping")
	m.fails(t, "failed: func.minion.codes.InvalidMethodException: ", "func_getargs.get", "test", "nothing")
	m.fails(t, "failed: func.minion.codes.ModuleNotFoundException: ", "func_getargs.get", "nothing", "x")
}
