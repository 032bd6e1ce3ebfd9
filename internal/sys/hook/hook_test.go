package hook

import (
	"bytes"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/sys/process/processtest"
	"dominion/internal/testing/fleettest/wait"
)

// site makes the directory of hooks with programs in sh, by their paths below it. They
// find in $LOG a file that they may write to.
func site(t *testing.T, programs map[string]string) (dir, log string) {
	t.Helper()
	dir, log = t.TempDir(), filepath.Join(t.TempDir(), "log")
	for name, text := range programs {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte("#!/bin/sh\nLOG="+log+"\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir, log
}

func read(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(b)
}

func TestRun(t *testing.T) {
	const say = `echo "${0##*/}" >>$LOG`
	dir, log := site(t, map[string]string{
		"event/20-b": `echo "$# $1 $(cat) $FACT$OF_ALL $DOMINION_POINT $HOME $AGENT_SECRET $(pwd)" >>$LOG; echo out; echo aside >&2`,
		"event/10-a": say, "event/30-c": say,
		"event/.hidden": say, "event/10-a~": say, "event/10-a.rpmsave": say, "event/10-a.dpkg-old": say, "event/README": say, "event/folder/x": say, "elsewhere/linked": say,
	})
	if err := os.Chmod(filepath.Join(dir, "event/README"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("../elsewhere/linked", filepath.Join(dir, "event/25-link")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AGENT_SECRET", "must not be inherited")
	var out bytes.Buffer
	r := New(dir, slog.New(slog.NewTextHandler(&out, nil)))
	r.Env = []string{"OF_ALL=y"}
	if err := r.Run(t.Context(), "event", []string{"a b;c"}, []string{"FACT=x"}, []byte("input")); err != nil {
		t.Fatal(err)
	}
	if got, want := read(t, log), "10-a\n1 a b;c input xy event   /\nlinked\n30-c\n"; got != want {
		t.Errorf("the hooks wrote %q; want %q", got, want)
	}
	if !strings.Contains(out.String(), "stdout=out stderr=aside") {
		t.Errorf("the log is without what a hook wrote:\n%s", &out)
	}
	for _, point := range []string{"none", "none/pre"} {
		if err := r.Run(t.Context(), point, nil, nil, nil); err != nil {
			t.Errorf("without a directory: %v", err)
		}
	}
	nowhere := New(filepath.Join(dir, "nowhere"), nil)
	if err := nowhere.Run(t.Context(), "sign/pre", nil, nil, nil); err != nil || nowhere.Has("sign/pre") {
		t.Errorf("without the directory of all: %v", err)
	}
	nowhere.Must = true
	if err := nowhere.Run(t.Context(), "sign/pre", nil, nil, nil); err == nil || !nowhere.Has("sign/pre") || !strings.HasSuffix(err.Error(), "nowhere does not exist") {
		t.Errorf("without the directory that must be there: %v", err)
	}
	if err := r.Run(t.Context(), "../x", nil, nil, nil); err == nil {
		t.Error("a point outside of the directory was taken")
	}
}

// Programs that no point has are found: a check that never runs looks like one that agrees.
func TestStrays(t *testing.T) {
	dir, _ := site(t, map[string]string{
		"sign/pre/10": "", "sign/pre/lib/x": "", "sign/pre/.hidden/x": "", "sign/20": "", ".git/hooks/60": "", "sign/before/30": "", "40": "", "event/50": "", "event/50~": "", "events/README": "",
	})
	if err := os.Chmod(filepath.Join(dir, "events/README"), 0o644); err != nil {
		t.Fatal(err)
	}
	got, err := New(dir, nil).Strays("sign/pre", "event")
	if want := []string{"40", "sign/20", "sign/before/30"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("strays %q, %v; want %q", got, err, want)
	}
	if got, err := New(filepath.Join(dir, "nowhere"), nil).Strays(); err != nil || len(got) > 0 {
		t.Errorf("without a directory: %q, %v", got, err)
	}
}

// Before something is done the first failure ends it; afterwards the others run all the same.
func TestFailures(t *testing.T) {
	programs := map[string]string{}
	for _, p := range []string{"pre", "post"} {
		programs["sign/"+p+"/10"] = "echo 10 >>$LOG"
		programs["sign/"+p+"/20"] = "echo 'no such asset' >&2; exit 3"
		programs["sign/"+p+"/30"] = "echo 30 >>$LOG"
		programs["sign/"+p+"/40"] = "kill -KILL $$"
	}
	dir, log := site(t, programs)
	r := New(dir, nil)
	err := r.Run(t.Context(), "sign/pre", []string{"web1"}, nil, nil)
	if want := "hook " + dir + "/sign/pre/20: exit 3: no such asset"; err == nil || err.Error() != want {
		t.Errorf("pre: %v; want %s", err, want)
	}
	if got := read(t, log); got != "10\n" {
		t.Errorf("pre: %q ran", got)
	}
	err = r.Run(t.Context(), "sign/post", []string{"web1"}, nil, nil)
	if err == nil || !strings.Contains(err.Error(), "post/20: exit 3") || !strings.Contains(err.Error(), "post/40: killed by SIGKILL") {
		t.Errorf("post: %v; want both failures", err)
	}
	if got := read(t, log); got != "10\n10\n30\n" {
		t.Errorf("post: %q ran", got)
	}
}

// What cannot be run, or could have been put there by others, vetoes, and elsewhere is passed over.
func TestCannotRun(t *testing.T) {
	for _, test := range []struct {
		name, want string
		do         func(file string) error
	}{
		{"no interpreter", `its interpreter "/no/such/program" is missing`, func(f string) error { return os.WriteFile(f, []byte("#!/no/such/program\n"), 0o755) }},
		{"line ends of Windows", `its interpreter "/bin/sh\r" is missing`, func(f string) error { return os.WriteFile(f, []byte("#!/bin/sh\r\nexit 0\r\n"), 0o755) }},
		{
			"no first line", "exec format error; a script must begin with #! and the path of its interpreter",
			func(f string) error { return os.WriteFile(f, []byte("exit 0\n"), 0o755) },
		},
		{"writable by others", "the file is writable by others", func(f string) error { return os.Chmod(f, 0o777) }},
		{"foreign", "belongs to uid 12345", func(f string) error { return os.Chown(f, 12345, 12345) }},
		{"link to nowhere", "no such file", func(f string) error {
			if err := os.Remove(f); err != nil {
				return err
			}
			return os.Symlink("nowhere", f)
		}},
	} {
		if test.name == "foreign" && os.Geteuid() != 0 {
			continue // Only root can give a file away.
		}
		t.Run(test.name, func(t *testing.T) {
			dir, log := site(t, map[string]string{"x/pre/10": "", "x/pre/20": "echo ran >>$LOG", "x/post/10": "", "x/post/20": "echo ran >>$LOG"})
			for _, p := range []string{"x/pre/10", "x/post/10"} {
				if err := test.do(filepath.Join(dir, p)); err != nil {
					t.Fatal(err)
				}
			}
			r := New(dir, nil)
			if err := r.Run(t.Context(), "x/pre", nil, nil, nil); err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), "pre/10 cannot be run") {
				t.Errorf("pre: %v; want a veto with %q", err, test.want)
			}
			if got := read(t, log); got != "" {
				t.Errorf("pre: the next one %s", got)
			}
			if err := r.Run(t.Context(), "x/post", nil, nil, nil); err != nil {
				t.Errorf("post: %v", err)
			}
			if got := read(t, log); got != "ran\n" {
				t.Errorf("post: the next one wrote %q", got)
			}
		})
	}
	dir, log := site(t, map[string]string{"x/pre/10": "echo ran >>$LOG"})
	for _, d := range []string{"x/pre", "x"} {
		for _, mode := range []fs.FileMode{0o777, 0o755} {
			if err := os.Chmod(filepath.Join(dir, d), mode); err != nil {
				t.Fatal(err)
			}
			err := New(dir, nil).Run(t.Context(), "x/pre", nil, nil, nil)
			if open := mode == 0o777; open != (err != nil) || open && !strings.Contains(err.Error(), "insecure directory") {
				t.Errorf("%s has mode %o: %v", d, mode, err)
			}
		}
	}
	if got := read(t, log); got != "ran\nran\n" {
		t.Errorf("the hook wrote %q; want it to run twice", got)
	}
	// Who can take a point away has no way round it.
	for _, d := range []string{"x", "."} {
		if err := os.Chmod(filepath.Join(dir, d), 0o777); err != nil {
			t.Fatal(err)
		}
		r := New(dir, nil)
		if err := r.Run(t.Context(), "x/gone/pre", nil, nil, nil); err == nil || !r.Has("x/gone/pre") {
			t.Errorf("%s may be written by others: a point that is not there gives %v", d, err)
		}
		if err := os.Chmod(filepath.Join(dir, d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

// The time is that of the point, and nothing is left of what a hook started.
func TestLate(t *testing.T) {
	seconds, sleeping := processtest.Nap(t)
	dir, log := site(t, map[string]string{
		"hang/pre/10":  "trap '' TERM; sleep " + seconds + " & wait; wait; sleep " + seconds,
		"hang/pre/20":  "echo ran >>$LOG",
		"event/10":     "setsid sleep " + seconds + " & sleep " + seconds + " & exit 0",
		"event/20":     "echo ran >>$LOG",
		"loud/pre/10":  "yes | head -c 10000000; exit 0",
		"slow/post/10": "sleep " + seconds,
		"slow/post/20": "sleep " + seconds,
	})
	r := New(dir, nil)
	if err := r.Run(t.Context(), "event", nil, nil, nil); err != nil {
		t.Error(err)
	}
	wait.Until(t, "nothing is left of a hook that ended", func() bool { return len(sleeping()) == 0 })
	if err := r.Run(t.Context(), "loud/pre", nil, nil, nil); err != nil {
		t.Error(err)
	}
	r.Timeout = 200 * time.Millisecond
	for _, point := range []string{"hang/pre", "slow/post"} {
		begun := time.Now()
		err := r.Run(t.Context(), point, nil, nil, nil)
		if err == nil || !strings.Contains(err.Error(), "the "+point+" hooks did not finish within 200ms") {
			t.Errorf("%s: %v", point, err)
		}
		wait.Promise(t, "a late hook is ended", time.Since(begun), 10*time.Second)
		wait.Until(t, "nothing is left of a hook that was late", func() bool { return len(sleeping()) == 0 })
	}
	if got := read(t, log); got != "ran\n" {
		t.Errorf("%q was written; want event/20 alone to run", got)
	}
}
