package check

import (
	"context"
	"encoding/json"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"dominion/call"
	"dominion/module"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// plugins returns a directory of scripts.
func plugins(t *testing.T, scripts map[string]string) Plugins {
	t.Helper()
	p := Plugins{Dir: t.TempDir(), User: strconv.Itoa(os.Geteuid())}
	must(t, os.Chmod(p.Dir, 0o755))
	for name, text := range scripts {
		must(t, os.WriteFile(p.Dir+"/"+name, []byte("#!/bin/sh\n"+text+"\n"), 0o755))
	}
	return p
}

func ask(t *testing.T, p Plugins, method, args string) (string, error) {
	t.Helper()
	table, err := module.NewTable([]module.Module{p.Module()})
	must(t, err)
	m, _ := table.Lookup(method)
	out, err := m.Run(t.Context(), nil, []byte(args))
	return string(out), err
}

func TestRun(t *testing.T) {
	p := plugins(t, map[string]string{
		"check_it":   `printf 'DISK %s | /=5GB;8;9;0;10 %s\nmore | b=2\n' "$1" "'a b'=1.5%"; exit "$2"`,
		"check_dead": `kill -9 $$`,
		"check_mute": `echo 'no host' >&2; exit 3`,
	})
	out, err := ask(t, p, "check.run", `{"plugin":"check_it","args":["$(id); x","1"]}`)
	must(t, err)
	var got Answer
	must(t, json.Unmarshal([]byte(out), &got))
	want := Answer{Exit: 1, State: Warning, Text: "DISK $(id); x", Stdout: []byte("DISK $(id); x | /=5GB;8;9;0;10 'a b'=1.5%\nmore | b=2\n"), Perfdata: []Figure{
		{Label: "/", Value: 5, Unit: "GB", Warning: "8", Critical: "9", Min: "0", Max: "10"}, {Label: "a b", Value: 1.5, Unit: "%"}, {Label: "b", Value: 2},
	}}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("answer (-want +got):\n%s", d)
	}
	for _, c := range []struct{ args, want string }{
		{`{"plugin":"check_it","args":["x","0"]}`, `"state":"ok"`},
		{`{"plugin":"check_it","args":["x","2"]}`, `"state":"critical"`},
		{`{"plugin":"check_it","args":["x","7"]}`, `"exit":7,"state":"unknown"`},
		{`{"plugin":"check_dead"}`, `"signal":"SIGKILL","state":"unknown","text":"SIGKILL"`},
		{`{"plugin":"check_mute"}`, `"state":"unknown","text":"no host"`},
	} {
		if out, err := ask(t, p, "check.run", c.args); err != nil || !strings.Contains(out, c.want) {
			t.Errorf("run %s: %s, %v; want %s", c.args, out, err, c.want)
		}
	}
}

func TestExponents(t *testing.T) {
	got := parseFigures("a=1.5e-05s;1;2 b=1e+06B c=-2E3 d=1,5e2% e=3EB f=2e3EiB g=4events h=1e999 i=U j=e5")
	want := []Figure{
		{Label: "a", Value: 0.000015, Unit: "s", Warning: "1", Critical: "2"},
		{Label: "b", Value: 1e6, Unit: "B"},
		{Label: "c", Value: -2000},
		{Label: "d", Value: 150, Unit: "%"},
		{Label: "e", Value: 3, Unit: "EB"},
		{Label: "f", Value: 2000, Unit: "EiB"},
		{Label: "g", Value: 4, Unit: "events"},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("figures (-want +got):\n%s", d)
	}
}

func TestNoWayOut(t *testing.T) {
	p := plugins(t, map[string]string{"check_it": "exit 0"})
	must(t, os.WriteFile(p.Dir+"/utils.sh", nil, 0o644))
	for _, name := range []string{"../check_it", "/bin/true", ".", "..", "", "-x", "a/b"} {
		if _, err := ask(t, p, "check.run", `{"plugin":"`+name+`"}`); call.CodeOf(err) != call.Invalid {
			t.Errorf("plugin %q: %v", name, err)
		}
		if _, err := p.Run(t.Context(), nil, name, nil); call.CodeOf(err) != call.Invalid {
			t.Errorf("Run(%q): %v", name, err)
		}
	}
	for name, want := range map[string]string{
		"check_no": "plugin check_no not found",
		"utils.sh": "is not an executable file",
	} {
		if _, err := ask(t, p, "check.run", `{"plugin":"`+name+`"}`); call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), want) {
			t.Errorf("plugin %s: %v; want %q", name, err, want)
		}
	}
	if out, err := ask(t, p, "check.list", ""); err != nil || out != `{"dir":"`+p.Dir+`","plugins":["check_it"]}` {
		t.Errorf("list: %s, %v", out, err)
	}
	must(t, os.Chmod(p.Dir, 0o777))
	if _, err := ask(t, p, "check.run", `{"plugin":"check_it"}`); err == nil || !strings.Contains(err.Error(), "is writable by others") {
		t.Errorf("a directory that everybody can write: %v", err)
	}
	p.Dir += "/none"
	for _, m := range []string{"check.list", "check.run"} {
		args := map[string]string{"check.run": `{"plugin":"check_it"}`}[m]
		if _, err := ask(t, p, m, args); call.CodeOf(err) != call.Failed || !strings.Contains(err.Error(), "install plugins") {
			t.Errorf("%s without a directory: %v", m, err)
		}
	}
}

func TestEndless(t *testing.T) {
	p := plugins(t, map[string]string{"check_it": "sleep 100"})
	ctx, cancel := context.WithTimeoutCause(t.Context(), 50*time.Millisecond, call.Errorf(call.Timeout, "late"))
	defer cancel()
	if _, err := p.Run(ctx, nil, "check_it", nil); call.CodeOf(err) != call.Timeout {
		t.Errorf("a plugin that does not end: %v", err)
	}
}

func FuzzAnswer(f *testing.F) {
	f.Add([]byte("OK | a=1;2;3 'b''c'=2%;;\nlong | d=1"))
	f.Add([]byte("x|'=1 ' a b=c ="))
	f.Fuzz(func(t *testing.T, b []byte) {
		a := Answer{Stdout: b}
		a.read()
		if len(a.Perfdata) > maxFigures || len(a.Text) > maxText {
			t.Errorf("%d figures, %d bytes of text", len(a.Perfdata), len(a.Text))
		}
		if _, err := json.Marshal(a); err != nil {
			t.Error(err)
		}
	})
}

func TestOrderRunsItsPluginWithoutPrivileges(t *testing.T) {
	p := plugins(t, map[string]string{"check_id": `id -u`})
	must(t, os.Chmod(filepath.Dir(p.Dir), 0o755))
	own := strconv.Itoa(os.Geteuid())
	withoutPrivileges := own
	if own == "0" {
		nobody, err := user.Lookup("nobody")
		must(t, err)
		withoutPrivileges = nobody.Uid
	}

	for configured, want := range map[string]string{"": withoutPrivileges, own: own} {
		p.User = configured
		if out, err := ask(t, p, "check.run", `{"plugin":"check_id"}`); err != nil || !strings.Contains(out, `"`+want+`"`) {
			t.Errorf("with checks.user %q, the plugin answers %s, %v; want the uid %s", configured, out, err, want)
		}
	}
}
