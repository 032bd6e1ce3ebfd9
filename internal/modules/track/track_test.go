package track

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
	"dominion/internal/trust/pki"
	"dominion/module"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name, []byte(text), 0o644))
	must(t, os.Chtimes(name, time.Time{}, time.Unix(1e9, 0)))
}

// does calls methods of a tracker as an agent does; $D in arguments is dir.
func does(t *testing.T, tr *Tracker, dir string) func(name, args string) (string, error) {
	table, err := module.NewTable([]module.Module{tr.Module()})
	must(t, err)
	return func(name, args string) (string, error) {
		t.Helper()
		m, ok := table.Lookup("track." + name)
		if !ok {
			t.Fatalf("no method %s", name)
		}
		out, err := m.Run(t.Context(), nil, []byte(strings.ReplaceAll(args, "$D", dir)))
		return strings.ReplaceAll(string(out), dir, "$D"), err
	}
}

func TestTrack(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	state, err := pki.OpenDir(filepath.Join(t.TempDir(), "state"))
	must(t, err)
	defer state.Close()
	put(t, dir+"/etc/a", "one\ntwo\n")
	put(t, dir+"/etc/d/b", "b\n")
	put(t, dir+"/etc/d/gone", "")
	must(t, os.Symlink("a", dir+"/etc/link"))
	do := does(t, New(state), dir)
	for _, x := range []struct {
		before             func()
		name, method, args string
		want               []string // parts of the answer
		err                string
	}{
		{nil, "nothing yet", "check", `{}`, []string{`{"clean":false,"warning":"no files are watched; add some with track.add","files":0,"changes":[]}`}, ""},
		{nil, "dry", "add", `{"paths":["$D/etc"],"recursive":true,"dry_run":true}`, []string{`{"changed":true,"files":6}`}, ""},
		{nil, "still nothing", "list", `{}`, []string{`{"watches":[],"files":[]}`}, ""},
		{nil, "add", "add", `{"paths":["$D/etc/","$D/later"],"recursive":true,"keep":true}`, []string{`{"changed":true,"files":6}`}, ""},
		{nil, "again", "add", `{"paths":["$D/etc"],"recursive":true,"keep":true}`, []string{`{"changed":false,"files":6}`}, ""},
		{nil, "clean", "check", `{}`, []string{`{"clean":true,"files":6,"accepted":"`}, ""},
		{nil, "list", "list", `{}`, []string{
			`{"path":"$D/etc/a","kind":"file","mode":"0644","uid":`, `"size":8,"modified":"2001-09-09T01:46:40Z","sha256":"c3f9c8c283a2b1f2f1896f27a01cbe3cddc0c9d93f752e4639035a0f5b36f6e8"`,
			`"target":"a"`, `"missing":["$D/later"]`,
		}, ""},
		{nil, "list without digests", "list", `{"digests":false}`, []string{`"modified":"2001-09-09T01:46:40Z"}`}, ""},
		{func() {
			put(t, dir+"/etc/a", "one\n2\n")
			must(t, os.Chmod(dir+"/etc/d/b", 0o600))
			must(t, os.Remove(dir+"/etc/d/gone"))
			put(t, dir+"/later/x", "")
		}, "changes", "check", `{}`, []string{
			`"clean":false`, `{"path":"$D/etc/a","change":"changed","what":["size","content"],"was":{`, `"diff":"--- $D/etc/a\n+++ $D/etc/a\n@@ -1,2 +1,2 @@\n one\n-two\n+2\n"`,
			`{"path":"$D/etc/d/b","change":"changed","what":["mode"]`, `{"path":"$D/etc/d/gone","change":"removed"`, `{"path":"$D/later/x","change":"added"`,
		}, ""},
		{nil, "accept one", "accept", `{"paths":["$D/etc/d"]}`, []string{`"changed":true,"files":5`}, ""},
		{nil, "the others are left", "check", `{}`, []string{`"changes":[{"path":"$D/etc/a","change":"changed"`, `{"path":"$D/later","change":"added"`}, ""},
		{nil, "accept all", "accept", `{}`, []string{`"changed":true,"files":7`}, ""},
		{nil, "accept again", "accept", `{}`, []string{`"changed":false,"files":7`}, ""},
		{nil, "remove by glob", "remove", `{"paths":["$D/l*"]}`, []string{`{"changed":true,"files":5}`}, ""},
		{nil, "remove nothing", "remove", `{"paths":["$D/nosuch"]}`, []string{`{"changed":false,"files":5,"warning":"no watched path matches $D/nosuch;`}, ""},
		{nil, "accept nothing", "accept", `{"paths":["$D/etc","$D/etc/no"]}`, []string{`{"changed":false,"files":5,"warning":"no watched file is at or below $D/etc/no;`}, ""},
		{nil, "files only", "add", `{"paths":["$D/etc"],"recursive":true,"files_only":true}`, []string{`{"changed":true,"files":2}`}, ""},
		{nil, "relative", "add", `{"paths":["etc"]}`, nil, "invalid: "},
		{nil, "bad glob", "remove", `{"paths":["["]}`, nil, "invalid: "},
	} {
		if x.before != nil {
			x.before()
		}
		got, err := do(x.method, x.args)
		if x.err == "" && err != nil || x.err != "" && (err == nil || !strings.HasPrefix(err.Error(), x.err)) {
			t.Errorf("%s: error %v; want %q", x.name, err, x.err)
		}
		for _, want := range x.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %s\nwant %s", x.name, got, want)
			}
		}
	}
	do = does(t, New(state), dir) // the agent starts again
	if got, err := do("check", `{}`); err != nil || !strings.Contains(got, `"clean":true,"files":2`) {
		t.Errorf("after a start: %s, %v", got, err)
	}
}

// memory is a store that keeps nothing on the disk.
type memory map[string][]byte

func (m memory) ReadFile(name string) ([]byte, error) {
	if b, ok := m[name]; ok {
		return b, nil
	}
	return nil, os.ErrNotExist
}

func (m memory) WriteFile(name string, b []byte) error { m[name] = b; return nil }

// Nothing that is watched makes an answer or the state larger than it may be.
func TestLimits(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	for i := range 3000 {
		put(t, fmt.Sprintf("%s/d/%s-%d", dir, strings.Repeat("é", 100), i), strings.Repeat("x", 2000))
	}
	m := memory{}
	do := does(t, New(m), dir)
	if got, err := do("add", `{"paths":["$D/d"],"recursive":true,"keep":true}`); err != nil || !strings.Contains(got, `"files":3001`) {
		t.Fatalf("%s, %v", got, err)
	}
	if n := len(m[FileState.Name]); n > 16<<20 {
		t.Errorf("the state has %d bytes", n)
	}
	got, err := do("list", `{}`)
	var l List
	if err == nil {
		err = json.Unmarshal([]byte(got), &l)
	}
	if err != nil || l.Cut == 0 || len(l.Files)+l.Cut != 3001 {
		t.Errorf("%d files and %d cut, %v", len(l.Files), l.Cut, err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(call.Errorf(call.Cancelled, "enough"))
	if _, err := New(m).check(ctx, nil, none{}); call.CodeOf(err) != call.Cancelled && !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}
