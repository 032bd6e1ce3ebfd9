package reboot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/module"
)

// at is a machine without logind in a boot of that id.
func at(t *testing.T, boot string) machine {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "boot_id")
	if err := os.WriteFile(file, []byte(boot+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	put(t, dir+"/var/lib/dpkg/status", "Package: dpkg\n")
	return machine{bus: filepath.Join(dir, "none"), bootID: file, root: dir}
}

func put(t *testing.T, file, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func TestWanted(t *testing.T) {
	for file, want := range map[string]string{
		"boot/config-6.1.0-40-amd64":  "false []",
		"run/reboot-required":         "true []",
		"run/reboot-needed":           "true []",
		"boot/vmlinuz-6.1.0-40-amd64": "true [linux-image-6.1.0-40-amd64]",
	} {
		m := at(t, "x")
		put(t, m.root+"/"+file, "")
		if got, err := m.status(t.Context(), nil, struct{}{}); err != nil || fmt.Sprint(got.Wanted, got.For) != want {
			t.Errorf("%s: %+v, %v; want %s", file, got, err, want)
		}
		if got := m.newKernels(time.Now().Add(time.Second)); got != nil {
			t.Errorf("%s: after the next boot, %s is new", file, got)
		}
	}
	if got, err := at(t, "x").now(t.Context(), nil, NowIn{IfWanted: true, Wait: true}); err != nil || got.Changed || got.At != nil {
		t.Errorf("if_wanted, and it is not: %+v, %v", got, err)
	}
	// Written after dnf5's source.
	if got := parseNeedsRestarting("Updated since boot-up:\n  * glibc\n  * kernel\n\nReboot is required.\n"); fmt.Sprint(got) != "[glibc kernel]" {
		t.Errorf("parseNeedsRestarting = %s", got)
	}
}

func TestOnlyAnInstalledKernelWantsARestart(t *testing.T) {
	const kernel, list = "/boot/vmlinuz-6.1.0-40-amd64", "/var/lib/dpkg/info/linux-image.list"
	past, future := time.Unix(1e9, 0), time.Now().AddDate(0, 1, 0)
	for name, test := range map[string]struct {
		built    time.Time // It is the date of the image's files.
		unpacked string    // dpkg has unpacked this file since the boot.
		want     bool
	}{
		"node":                    {past, "", false},
		"node with a slow clock":  {future, "", false},
		"node with new headers":   {past, "/lib/modules/6.1.0-40-amd64/build", false},
		"installed kernel":        {past, kernel, true},
		"kernel beside its files": {past, "/usr/lib/modules/6.1.0-40-amd64/vmlinuz.unsigned", true},
	} {
		m := at(t, "x")
		for _, file := range []string{kernel, list, "/run/reboot-required"} {
			put(t, m.root+file, kernel+"\n")
			if err := os.Chtimes(m.root+file, test.built, test.built); err != nil {
				t.Fatal(err)
			}
		}
		put(t, m.root+"/var/lib/dpkg/info/new.list", "/.\n"+test.unpacked+"\n")

		if got, names, err := m.wanted(t.Context(), nil); err != nil || got != test.want {
			t.Errorf("%s: wanted() = %v %s, %v; want %v", name, got, names, err, test.want)
		}
	}
}

func TestResume(t *testing.T) {
	m := at(t, "second")
	for _, test := range []struct {
		name string
		note bootNote
		raw  string
		back bool
		err  string
	}{
		{"restarted", bootNote{"first", time.Now().Add(-time.Minute), time.Now(), "", nil}, "", true, ""},
		{"the agent alone", bootNote{"second", time.Now(), time.Now().Add(time.Minute), "", nil}, "", false, module.ErrLater.Error()},
		{"not restarted", bootNote{"second", time.Now(), time.Now().Add(-time.Hour), "", nil}, "", false, "failed: the machine has not restarted"},
		{"clock set back", bootNote{"first", time.Now().Add(time.Hour), time.Now(), "", nil}, "", true, ""},
		{"garbage", bootNote{}, "x", false, "unknown: cannot read the saved state"},
		{"empty", bootNote{}, "{}", false, "unknown: cannot read the saved state"},
	} {
		b := []byte(test.raw)
		if test.raw == "" {
			b, _ = json.Marshal(test.note)
		}
		got, err := m.resume(t.Context(), nil, b)
		p, _ := got.(Planned)
		if p.Back != test.back || p.Seconds < 0 || test.err == "" && (err != nil || p.BootID != "second" || p.BootedAt == nil) || test.err != "" && (err == nil || !strings.HasPrefix(err.Error(), test.err)) {
			t.Errorf("%s: %+v, %v; want %q", test.name, got, err, test.err)
		}
	}
}

func TestWithoutLogind(t *testing.T) {
	m := at(t, "x")
	for name, f := range map[string]func() error{
		"now":    func() error { _, err := m.now(t.Context(), nil, NowIn{}); return err },
		"cancel": func() error { _, err := m.cancel(t.Context(), nil, CancelIn{}); return err },
	} {
		if err := f(); call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), "no systemd-logind") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := errors.Join(os.MkdirAll(m.root+"/run", 0o755), os.WriteFile(m.root+"/run/reboot-required", nil, 0o644), os.WriteFile(m.root+"/run/reboot-required.pkgs", []byte("linux\nlibc6\n"), 0o644)); err != nil {
		t.Fatal(err)
	}
	got, err := m.status(t.Context(), nil, struct{}{})
	if err != nil || got.BootID != "x" || !got.Wanted || strings.Join(got.For, " ") != "linux libc6" || got.BootedAt.IsZero() {
		t.Errorf("%+v, %v", got, err)
	}
}

// TestNote: a call that cannot be answered later does not begin.
func TestNote(t *testing.T) {
	m := at(t, "first")
	if err := m.note(&module.Env{}, bootNote{}); call.CodeOf(err) != call.Failed {
		t.Errorf("without a journal: %v", err)
	}
	var kept []byte
	env := &module.Env{Keep: func(b []byte) error { kept = b; return context.Canceled }}
	if err := m.note(env, bootNote{}); !errors.Is(err, context.Canceled) || !strings.Contains(string(kept), `"boot":"first"`) {
		t.Errorf("%s, %v", kept, err)
	}
}

func TestNewInitCountsAsARestart(t *testing.T) {
	m := at(t, "same")
	startInit := func(ticks string) {
		put(t, m.root+"/proc/1/stat", "1 (my) init) S"+strings.Repeat(" 0", 18)+" "+ticks+" 0 0\n")
	}
	var note []byte
	env := &module.Env{Keep: func(b []byte) error {
		note = b
		return nil
	}}

	startInit("100")
	if err := m.note(env, bootNote{Begun: time.Now(), At: time.Now()}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.resume(t.Context(), nil, note); !errors.Is(err, module.ErrLater) {
		t.Errorf("after a restart of the agent alone: %v; want a further wait", err)
	}

	startInit("900")
	if got, err := m.resume(t.Context(), nil, note); err != nil || !got.(Planned).Back {
		t.Errorf("after a restart of the container: %+v, %v", got, err)
	}
}
