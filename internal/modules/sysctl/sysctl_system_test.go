//go:build system

package sysctl

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/module"
)

// own gives this test, alone on its thread, a network namespace: its
// parameters below net are real, and nobody else's.
func own(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		t.Skipf("SKIPPED a network namespace of the test's own needs root: %v", err)
	}
}

func testKernel(t *testing.T) kernel {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return kernel{proc: "/proc/sys", kept: dir + "/99-zz-dominion.conf"}
}

const forward = "net.ipv4.ip_forward"

func TestSet(t *testing.T) {
	own(t)
	k := testKernel(t)
	value := func() string {
		t.Helper()
		v, err := k.get(t.Context(), nil, getIn{Names: []string{forward}})
		if err != nil || len(v.Parameters) != 1 || v.Parameters[0].Name != forward {
			t.Fatalf("get = %+v, %v", v, err)
		}
		return v.Parameters[0].Value
	}
	before := value()
	other := map[string]string{"0": "1", "1": "0"}[before]
	dry, err := k.set(t.Context(), nil, setIn{Name: "net/ipv4/ip_forward", Value: other, Persist: true, DryRun: true})
	if err != nil || !dry.Changed || dry.Name != forward || dry.Old != before || dry.Value != other || !strings.Contains(dry.Diff, "+"+forward+" = "+other+"\n") {
		t.Errorf("dry run: %+v, %v", dry, err)
	}
	if value() != before {
		t.Errorf("a dry run changed it to %s", value())
	}
	if _, err := os.Stat(k.kept); err == nil {
		t.Error("a dry run kept it")
	}
	got, err := k.set(t.Context(), nil, setIn{Name: forward, Value: other})
	if err != nil || !got.Changed || got.Old != before || got.Value != other || got.Diff != "" || value() != other {
		t.Errorf("set: %+v, %v; the kernel says %s", got, err, value())
	}
	if got, err = k.set(t.Context(), nil, setIn{Name: forward, Value: other}); err != nil || got.Changed {
		t.Errorf("set again: %+v, %v", got, err)
	}
	if got, err = k.set(t.Context(), nil, setIn{Name: forward, Value: other, Persist: true}); err != nil || !got.Changed {
		t.Errorf("keep: %+v, %v", got, err)
	}
	if b, _ := os.ReadFile(k.kept); string(b) != head+forward+" = "+other+"\n" {
		t.Errorf("kept %q", b)
	}
	if got, err = k.forget(t.Context(), nil, forgetIn{Name: forward}); err != nil || !got.Changed {
		t.Errorf("forget: %+v, %v", got, err)
	}
	if got, err = k.forget(t.Context(), nil, forgetIn{Name: forward}); err != nil || got.Changed {
		t.Errorf("forget again: %+v, %v", got, err)
	}
	if b, _ := os.ReadFile(k.kept); string(b) != head || value() != other {
		t.Errorf("kept %q, value %s", b, value())
	}
}

func TestRefused(t *testing.T) {
	own(t)
	k := testKernel(t)
	for _, test := range []struct {
		name, value string
		code        call.Code
		text        string
	}{
		{"net.ipv4.nosuch", "1", call.Failed, `no parameter "net.ipv4.nosuch"`},
		{forward, "many", call.Failed, "rejected the value"},
		{forward, "1\n2", call.Invalid, "a single line"},
		{"net..ipv4", "1", call.Invalid, "not a valid kernel parameter name"},
		{"../../etc/passwd", "1", call.Invalid, "not a valid kernel parameter name"},
		{"/etc/passwd", "1", call.Invalid, "not a valid kernel parameter name"},
		{"net/../kernel/x", "1", call.Invalid, "not a valid kernel parameter name"},
		{"net.ipv4", "1", call.Internal, "directory"},
	} {
		_, err := k.set(t.Context(), nil, setIn{Name: test.name, Value: test.value, Persist: true})
		if call.CodeOf(err) != test.code || !strings.Contains(err.Error(), test.text) {
			t.Errorf("set %s=%s: %v; want %v, %s", test.name, test.value, err, test.code, test.text)
		}
	}
	if _, err := os.Stat(k.kept); err == nil {
		t.Error("something was kept")
	}
}

func TestList(t *testing.T) {
	own(t)
	k := testKernel(t)
	count := func(match string) int {
		t.Helper()
		v, err := k.list(t.Context(), nil, listIn{Match: match})
		if err != nil {
			t.Fatal(err)
		}
		if b, _ := json.Marshal(v); len(b) > module.MaxOutput {
			t.Errorf("%s: %d bytes", match, len(b))
		}
		return len(v.Parameters)
	}
	if n := count("net.ipv4.ip_forw*"); n < 1 {
		t.Errorf("%d like net.ipv4.ip_forw*", n)
	}
	if n := count(forward); n != 1 {
		t.Errorf("%d named %s", n, forward)
	}
	if all, dir := count(""), count("net.ipv4"); dir < 10 || all <= dir {
		t.Errorf("%d in all, %d below net.ipv4", all, dir)
	}
	if _, err := k.list(t.Context(), nil, listIn{Match: "["}); call.CodeOf(err) != call.Invalid {
		t.Errorf("bad pattern: %v", err)
	}
}
