package jobview

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", "golden", name)
	if os.Getenv("UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s (-want +got), UPDATE_GOLDEN=1 rewrites it:\n%s", name, diff)
	}
}

func TestRenderResults(t *testing.T) {
	var b strings.Builder
	for _, g := range []*client.Group{
		{Names: []string{"web1", "web2"}, Status: call.Answered, Output: []byte(`{"ok":true}`)},
		{Names: []string{"web1"}, Status: call.Answered, Output: []byte(`{}`)},
		{Names: []string{"web1"}, Status: call.Answered},
		{Names: []string{"web1"}, Status: call.Answered, Output: []byte(`{"z":1,"a":"x","text":"two\nlines","empty":"","none":null,"big":123456789012345678901234567890}`)},
		{Names: []string{"db1"}, Status: call.Answered, Output: []byte(`{"disks":[{"mount":"/","size":1},{"mount":"/var","size":2}],"addresses":["10.0.0.1","::1"],"deep":{"er":{"x":[[1,2],[3]]}},"nothing":[]}`)},
		{Names: []string{"db1"}, Status: call.Answered, Output: []byte(`[1,2,3]`)},
		{Names: []string{"db1"}, Status: call.Answered, Output: []byte(`{"a":"\u001b[31mred\u0007","\u202ekey":1}`)},
		{Names: []string{"db1"}, Status: call.Answered, Output: []byte(`{"broken`)},
		{Names: []string{"db1"}, Status: call.Answered, Output: []byte(strings.Repeat("[", 100) + strings.Repeat("]", 100))},
		{Names: []string{"db1"}, Status: call.DidFail, Code: call.Failed, Detail: "no\nsuch\x1b[0m", Output: []byte(`{"partial":1}`), Cut: 7},
		{Names: []string{"db1"}, Status: call.DidFail, Code: call.Denied, Detail: "policy"},
	} {
		b.WriteString(RenderGroup(g, ui.ResultLines, false, phrase.ForScripts))
	}
	golden(t, "results", b.String())
}

func TestRenderRuns(t *testing.T) {
	var b strings.Builder
	for _, g := range []*client.Group{
		{Names: []string{"web1", "web2"}, Status: call.Answered, Output: []byte(`{"exit":0,"stdout":"6.1.0\n"}`)},
		{Names: []string{"web1"}, Status: call.Answered, Output: []byte(`{"exit":0,"stdout":"a\n\nb\n","stderr":"warn\n"}`)},
		{Names: []string{"web1"}, Status: call.Answered, Output: []byte(`{"exit":0}`)},
		{Names: []string{"web1"}, Status: call.Answered, Output: []byte(`{"exit":0,"stdout_base64":"G1szMW3/Cg==","stdout_cut":9,"stderr_cut":3}`)},
		{Names: []string{"web1"}, Status: call.DidFail, Code: call.Failed, Detail: "exit 3", Output: []byte(`{"exit":3,"stdout":"out\n","stderr":"err"}`)},
		{Names: []string{"web1"}, Status: call.Answered, Output: []byte(`{"exit":"x"}`)},
	} {
		b.WriteString(RenderGroup(g, ui.RunLines, false, phrase.ForScripts))
	}
	golden(t, "runs", b.String())
}

func TestIncomplete(t *testing.T) {
	group := func(s call.Status, c call.Code, detail string, names ...string) *client.Group {
		return &client.Group{Names: names, Status: s, Code: c, Detail: detail}
	}
	var many []*client.Group
	for i := range 25 {
		many = append(many, group(call.DidFail, call.Failed, fmt.Sprint(i), fmt.Sprintf("w%d", i)))
	}
	for _, tt := range []struct {
		name   string
		c      call.Counts
		groups []*client.Group
		want   string
	}{
		{"all answered", call.Counts{Targeted: 2, Answered: 2}, []*client.Group{group(call.Answered, call.OK, "", "a", "b")}, ""},
		{"one kind", call.Counts{Targeted: 40, Answered: 38, Failed: 2}, []*client.Group{
			group(call.DidFail, call.Denied, "role \"web\" may not call service.restart", "n07"), group(call.DidFail, call.Timeout, "", "n31"),
		}, `2 of 40 machines failed: n07: denied: role "web" may not call service.restart; n31: time-out`},
		{"two kinds", call.Counts{Targeted: 5, Answered: 3, Failed: 1, Unreachable: 1}, []*client.Group{
			group(call.DidFail, call.Failed, "no", "a"), group(call.Unreachable, call.NoAnswer, "no answer within 30s", "b"),
		}, "1 failed and 1 unreachable of 5 machines: a: no; b: no answer within 30s"},
		{"three kinds", call.Counts{Targeted: 3, Failed: 1, Unreachable: 1, Skipped: 1}, []*client.Group{
			group(call.DidFail, call.Failed, "no", "a"), group(call.Unreachable, call.NoSession, "", "b"), group(call.Skipped, call.Cancelled, "", "c"),
		}, "1 failed, 1 unreachable and 1 skipped of 3 machines: a: no; b: no session; c: cancelled"},
		{"offline, behind a silent site, and perhaps ran", call.Counts{Targeted: 4, Unreachable: 4}, []*client.Group{
			group(call.Unreachable, call.NoSession, "away since 04:19 UTC (agent stopped)", "a", "b"),
			group(call.Unreachable, call.NoSession, "unreachable behind dc1: away since 04:19 UTC", "c"),
			group(call.Unreachable, call.SessionLost, "the connection ended: EOF", "d"),
		}, "2 offline and 2 unreachable of 4 machines: a,b: offline since 04:19 UTC (agent stopped); " +
			"c: no session: unreachable behind dc1: away since 04:19 UTC; d: session lost: the connection ended: EOF"},
		{"one of one", call.Counts{Targeted: 1, Failed: 1}, []*client.Group{group(call.DidFail, call.Failed, "no", "a")}, "1 of 1 machine failed: a: no"},
		{"many", call.Counts{Targeted: 25, Failed: 25}, many, "and 5 more reasons"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			err := ExplainIncomplete(tt.c, tt.groups)
			if tt.want == "" {
				if err != nil {
					t.Errorf("incomplete = %v; want none", err)
				}
				return
			}
			e, ok := errors.AsType[*cli.ExitError](err)
			if !ok || e.Code != cli.ExitIncomplete || !strings.Contains(e.Error(), tt.want) {
				t.Errorf("incomplete = %v; want exit code 3 and %q", err, tt.want)
			}
		})
	}
}

func TestLiveWriter(t *testing.T) {
	var out, errs bytes.Buffer
	l := NewLiveWriter(&out, &errs, false)
	long := strings.Repeat("é", maxLine/2+10)
	for _, c := range []struct {
		machine, stream, data string
		dropped               uint64
	}{
		{"a", "stdout", "one\ntw", 0},
		{"b", "stdout", "x\n", 0},
		{"a", "stdout", "o\n\nthree", 0},
		{"a", "stderr", "oops\x1b\n", 0},
		{"a", "stdout", "lost\n", 5},
		{"c", "stdout", long, 0},
		{"a", "stderr", "no end", 0},
	} {
		if err := l.write(c.machine, c.stream, []byte(c.data), c.dropped); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.end(); err != nil {
		t.Fatal(err)
	}
	want := "a: one\nb: x\na: two\na: \na: three\na: lost\nc: " + strings.Repeat("é", maxLine/2) + "\nc: " + strings.Repeat("é", 10) + "\n"
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("standard output (-want +got):\n%s", diff)
	}
	if want := "a: oops\\x1b\na: [5 bytes left out]\na: no end\n"; errs.String() != want {
		t.Errorf("standard error %q; want %q", errs.String(), want)
	}
}

// FuzzLiveWriter: however output is cut into chunks, lines never mix and
// nothing harmful or longer than a line gets through.
func FuzzLiveWriter(f *testing.F) {
	f.Add([]byte("one\ntwo\xc3\xa9"), 4)
	f.Fuzz(func(t *testing.T, b []byte, n int) {
		if n <= 0 {
			return
		}
		var out bytes.Buffer
		l := NewLiveWriter(&out, &out, false)
		for i := 0; i < len(b); i += min(n, len(b)-i) {
			if err := l.write("m", "stdout", b[i:i+min(n, len(b)-i)], 0); err != nil {
				t.Fatal(err)
			}
			if len(l.partial[liveKey{"m", "stdout"}]) > maxLine {
				t.Fatal("keeps more than a line")
			}
		}
		if err := l.end(); err != nil {
			t.Fatal(err)
		}
		var text strings.Builder
		for line := range strings.Lines(out.String()) {
			if !strings.HasPrefix(line, "m: ") || !strings.HasSuffix(line, "\n") {
				t.Fatalf("line %q", line)
			}
			text.WriteString(strings.TrimSuffix(line[3:], "\n"))
		}
		if len(b) < maxLine {
			if want := string(ui.AppendEscaped(nil, bytes.ReplaceAll(b, []byte("\n"), nil), "\t")); utf8.Valid(b) && text.String() != want {
				t.Fatalf("shown %q; want %q", text.String(), want)
			}
		}
	})
}

// FuzzResults: whatever a machine answers, it is shown without harm.
func FuzzResults(f *testing.F) {
	f.Add([]byte(`{"a":[1,{"b":"\u001b"}],"exit":1,"stdout":"x"}`), "detail")
	f.Add([]byte(`[[],{},[[1]]]`), "\x1b")
	f.Fuzz(func(t *testing.T, output []byte, detail string) {
		for _, body := range []func([]byte) []string{ui.ResultLines, ui.RunLines} {
			for _, s := range []call.Status{call.Answered, call.DidFail} {
				g := &client.Group{Names: []string{"web1"}, Status: s, Code: call.Failed, Detail: detail, Output: output}
				for _, r := range RenderGroup(g, body, false, phrase.ForPeople) {
					if !ui.IsVisible(r) && r != '\n' && r != '\t' {
						t.Fatalf("%q lets %U through", output, r)
					}
				}
			}
		}
		b, err := cli.Marshal(document.ResultOf(call.Result{Machine: "web1", Output: output, Detail: detail}, call.Answered), false)
		if err != nil || bytes.Count(b, []byte("\n")) != 1 || !json.Valid(b) {
			t.Fatalf("marshal = %q, %v; want one line of JSON", b, err)
		}
	})
}
