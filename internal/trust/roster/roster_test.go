package roster_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/work/builtin"
	"dominion/module"
)

const lines = `{operators: '*', methods: '@look', targets: '*'},
  {teams: ops, methods: '*', targets: 'web*'},
  {teams: ops, methods: '*', targets: '@db', approvals: 1, approvers: 'ops,dba'},
  {operators: alice, methods: '*', targets: vault, approvals: 2},
  {operators: safe, methods: '*', targets: '*', emergency: true}`

func newFirst() *roster.Version { return rt.First(roster.DigestOf(nil), lines, "dba", "intern") }

func TestMistakesAreRefusedWithTheirReason(t *testing.T) {
	for _, tt := range [][3]string{
		{"quorum: 2", "quorum: 4", "a quorum between 1 and their number"},
		{"quorum: 2", "quorum: 0", "a quorum between 1 and their number"},
		{"quorum: 2", "quorum: 2\nquorum: 1", "line 4"},
		{"quorum: 2", "qourum: 2", "unknown"},
		{"serial: 1", "serial: 2", "fleet and previous"},
		{"bob, safe]", "bob, eve]", "not listed under people"},
		{rt.KeyOf("dba"), rt.KeyOf("bob"), "already listed for bob"},
		{rt.KeyOf("dba"), "no-touch-required " + rt.KeyOf("dba"), "without options"},
		{rt.KeyOf("dba"), rt.KeyOf("dba") + "\n      - " + rt.KeyOf("new"), "several keys"},
		{rt.KeyOf("dba"), rt.KeyOf("dba") + " dba@pc, " + rt.KeyOf("new"), "several keys"},
		{"intern:", "dba:", "appears twice"},
		{"intern:", "root:", "other than root"},
		{"intern:", "in\u202etern:", "invisible"},
		{"{ops: [alice, bob]}", "{ops: &a [alice], all: *a}", "expected a string"},
		{"'db*'", "'@other'", "groups are not allowed"},
		{"'@db'", "'@prod'", "no group @prod"},
		{"'ops,dba'", "opps", `"opps", which is not a team`},
		{"'@look'", "'@read-only'", "use @look instead of @read-only"},
		{"approvals: 2", "approvals: 9", "from 0 to 8"},
		{"approvals: 2", `when: 'labels.env == "a"'`, "cannot use labels"},
		{"approvals: 2", `when: 'args.name.trim() == "a"'`, "a roster cannot use trim()"},
		{"approvals: 2", `when: 'version(args.name) > version("1")'`, "a roster cannot use version()"},
		{"approvals: 2", `when: 'size(labels) > 0'`, "labels"},
		{"people:", strings.Repeat("#", roster.MaxText) + "\npeople:", "larger than 300 KiB"},
	} {
		_, err := roster.Parse(bytes.Replace(newFirst().Text, []byte(tt[0]), []byte(tt[1]), 1))
		if !errors.Is(err, roster.ErrRoster) || !strings.Contains(err.Error(), tt[2]) {
			t.Errorf("with %.60q: %v; want %q", tt[1], err, tt[2])
		}
	}
}

func TestVersionNeedsBothQuorums(t *testing.T) {
	first := newFirst()
	text := rt.Next(first, "keepers", "[alice, dba, intern]").Text
	for signers, want := range map[string]bool{
		"alice bob": false, "alice dba": false, "dba intern": false, "alice alice eve": false,
		"alice bob dba": true, "bob safe dba intern": true,
	} {
		if _, err := roster.Follow(first, rt.Seal(text, strings.Fields(signers)...).Encode()); (err == nil) != want {
			t.Errorf("signed by %s: %v; want it taken: %t", signers, err, want)
		}
	}
	second, fork := rt.Next(first, "exempt", "a"), rt.Next(first, "exempt", "b")
	for _, v := range []*roster.Version{fork, rt.Next(fork, "exempt", "c")} {
		if _, err := roster.Follow(second, v.Encode()); !errors.Is(err, roster.ErrFork) {
			t.Errorf("version %d of another branch: %v; want a fork", v.Serial, err)
		}
	}
	if _, err := roster.Follow(second, first.Encode()); err == nil || errors.Is(err, roster.ErrFork) {
		t.Errorf("an old version: %v; want it refused without an alarm", err)
	}
}

func TestTwoKeysOfOnePersonCountOnce(t *testing.T) {
	both := fmt.Sprintf("%s\n    - %s", rt.KeyOf("bob"), rt.KeyOf("bob2"))
	v := rt.Seal(bytes.Replace(newFirst().Text, []byte(rt.KeyOf("bob")), []byte(both), 1), "bob", "bob2")
	if v.CheckQuorums(nil) == nil || allows(v, vouch(v, roster.Order, "alice bob bob2"), "vault command.run") ||
		allows(v, vouch(v, roster.Order, "bob bob2"), "db1 command.run") {
		t.Error("bob counts twice")
	}
}

// vouch takes the author, and then the approvers.
func vouch(v *roster.Version, kind, people string) *roster.Evidence {
	names := strings.Fields(people)
	return rt.Vouch(roster.Statement{Kind: kind, Fleet: v.Fleet, Serial: 1, Author: names[0]}, names[0], names[1:]...)
}

// allows takes a machine, a method, and perhaps arguments.
func allows(v *roster.Version, e *roster.Evidence, call string) bool {
	words := strings.Fields(call + " {}")
	return v.Judge(roster.Claim{Evidence: e}, roster.Work{
		Request:  policy.Request{Calls: []policy.Call{policy.CallOf(words[1], []byte(words[2]))}, At: time.Now()},
		Machines: words[:1],
		Schemas:  func(method string) []module.Schema { s, _ := builtin.Find(method); return []module.Schema{s} },
	}).Err() == nil
}

func TestOnlyDistinctApproversOfTheLineCount(t *testing.T) {
	v := newFirst()
	for row, want := range map[string]bool{
		"alice/web1 command.run": true, "intern/web1 command.run": false, "intern/db1 test.ping": true,
		"eve/db1 test.ping": false, "alice/db1 command.run": false, "alice alice/db1 command.run": false,
		"alice intern/db1 command.run": false, "alice eve/db1 command.run": false, "alice bob/db1 command.run": true,
		"alice dba/db1 command.run": true, "dba alice bob/db1 command.run": false, "safe/vault command.run": true,
		"alice bob bob/vault command.run": false, "alice bob intern/vault command.run": true,
		`alice/web1 agent.rename {"name":"web2"}`: true, `alice/web1 agent.rename {"name":"DB1"}`: false,
		`alice/db1 agent.rename {"name":"web2"}`: false, `alice bob/web1 agent.rename {"name":"db1"}`: true,
	} {
		if people, call, _ := strings.Cut(row, "/"); allows(v, vouch(v, roster.Order, people), call) != want {
			t.Errorf("%s: want it allowed: %t", row, want)
		}
	}
	if allows(v, vouch(v, roster.Schedule, "safe"), "db1 command.run") {
		t.Error("a schedule uses the line for emergencies")
	}
}

func TestRightHoldsOnlyWithinItsLimits(t *testing.T) {
	v, now := newFirst(), time.Now().UnixMilli()
	for name, change := range map[string]func(*roster.Statement){
		"":              func(*roster.Statement) {},
		"other method":  func(s *roster.Statement) { s.Methods = "service.*" },
		"other machine": func(s *roster.Statement) { s.Targets = "db2" },
		"other person":  func(s *roster.Statement) { s.Author = "bob" },
		"other fleet":   func(s *roster.Statement) { s.Fleet = roster.DigestOf(nil) },
		"ended":         func(s *roster.Statement) { s.UntilMs = now },
		"not begun":     func(s *roster.Statement) { s.FromMs = now + 1e6 },
	} {
		s := roster.Statement{
			Kind: roster.Right, Fleet: v.Fleet, Author: "alice", Methods: "command.*", Targets: "db*",
			FromMs: now - 1, UntilMs: now + 2e6,
		}
		change(&s)
		signed := vouch(v, roster.Order, "alice").Signed
		signed.Right = rt.Vouch(s, s.Author, "dba").Encoded
		if got := allows(v, rt.Must(roster.NewEvidence(signed)), "db1 command.run"); got != (name == "") {
			t.Errorf("%q: allowed is %t", name, got)
		}
	}
}

func TestWaysAroundAreNamed(t *testing.T) {
	const guarded = "{teams: ops, methods: '*', targets: '*', approvals: 1}, {teams: ops, methods: '@look', targets: '*'}"
	for line, want := range map[string]string{
		"": "",
		"{teams: ops, methods: '*', targets: db1, approvals: 2}":                  "weakens",
		"{teams: ops, methods: '*', targets: db1, approvals: 1, approvers: safe}": "weakens",
		"{teams: ops, methods: file.stat, targets: db1, approvals: 1}":            "(file.stat)",
		"{operators: safe, methods: file.read, targets: db1, approvals: 1}, " +
			"{operators: safe, methods: copy.get, targets: db1}": "(copy.get)",
		"{operators: bob, methods: file.write, targets: db1}": "lets bob become root on db1 without " +
			"approval",
		"{operators: bob, methods: service.stop, targets: 'db*'}":        "cancels the approvals of line 5 for bob on db1",
		"{operators: safe, methods: '*', targets: '*', emergency: true}": "in an emergency",
		"{operators: bob, methods: '*', targets: '*', approvals: 3}":     "too few approvers",
	} {
		ways := rt.First(roster.DigestOf(nil), guarded+", "+line).FindWaysAround(builtin.Complete(nil), []string{"db1"})
		if !strings.Contains(fmt.Sprint(ways), want) || want == "" && ways != nil {
			t.Errorf("%s gives %q; want %q", line, ways, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(rt.Next(newFirst(), "address", "a:1").Text)
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := roster.Parse(text)
		if err != nil && !errors.Is(err, roster.ErrRoster) || err == nil && len(r.KeysOf(r.Keepers...)) < max(r.Quorum, 1) {
			t.Fatalf("Parse = %+v, %v", r, err)
		} else if err == nil {
			r.FindWaysAround([]module.Schema{{Name: "command.run"}}, []string{"db1"})
		}
	})
}

func FuzzFollow(f *testing.F) {
	first := newFirst()
	second := rt.Next(first, "exempt", "a")
	f.Add(second.Encode())
	f.Fuzz(func(t *testing.T, encoded []byte) {
		if v, err := roster.Follow(first, encoded); err == nil && v.Digest != second.Digest {
			t.Fatalf("nobody has signed %q", v.Text)
		}
	})
}

func FuzzOpenEvidence(f *testing.F) {
	v := newFirst()
	signed := vouch(v, roster.Order, "alice bob").Signed
	signed.Right = rt.Vouch(roster.Statement{Kind: roster.Right, Methods: "*", Targets: "*", FromMs: 1, UntilMs: 2},
		"bob").Encoded
	f.Add(rt.Must(roster.NewEvidence(signed)).Encoded)
	f.Fuzz(func(t *testing.T, encoded []byte) {
		e, err := roster.OpenEvidence(encoded)
		if err != nil && !errors.Is(err, roster.ErrEvidence) || err == nil && allows(v, e, "vault command.run") {
			t.Fatalf("OpenEvidence = %+v, %v", e, err)
		}
	})
}

func FuzzParseState(f *testing.F) {
	f.Add(roster.State{Serial: 1, Problem: "a\nb", IsAway: true}.Encode())
	f.Fuzz(func(t *testing.T, text []byte) {
		if s := roster.ParseState(text); s.IsAway || len(s.Problem+s.Digest) > 500 {
			t.Fatalf("ParseState = %+v", s)
		}
	})
}

func BenchmarkFollow500People(b *testing.B) {
	var people []string
	for i := range 497 {
		people = append(people, fmt.Sprint("person", i))
	}
	first := rt.First(roster.DigestOf(nil), lines, append(people, "dba")...)
	encoded := rt.Next(first, "exempt", "a").Encode()
	for b.Loop() {
		rt.Must(roster.Follow(first, encoded))
	}
}
