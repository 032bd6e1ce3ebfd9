package targets

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/coretest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/wire/session"
	"dominion/target"
)

func opened(t *testing.T) *Resolver {
	t.Helper()
	co := coretest.Open(t)
	co.Config.Groups.Dir = t.TempDir()
	return New(co, access.New(co, nil))
}

func TestGroupsBelowRefuses(t *testing.T) {
	t.Parallel()
	o := opened(t)
	for name, args := range map[string]string{
		"no JSON": "x", "too many groups": `{"names":["` + strings.Repeat(`a","`, session.MaxGroups) + `a"]}`, "no group": `{"names":["../x"]}`,
		"too far": fmt.Sprintf(`{"hops":%d}`, call.MaxHops+1), "back": `{"hops":-1}`,
	} {
		if got, err := o.GroupsBelow(t.Context(), []byte(args)); call.CodeOf(err) != call.Invalid {
			t.Errorf("%s: %+v, %v; want invalid", name, got, err)
		}
	}
	// At the end of the way nobody is asked any more.
	o.Fleet.EnrolledSub("deep")
	got, err := o.GroupsBelow(t.Context(), fmt.Appendf(nil, `{"names":["web"],"hops":%d}`, call.MaxHops))
	if err != nil || got.Silent != "deep" {
		t.Errorf("after %d hops: %+v, %v; want deep to be silent", call.MaxHops, got, err)
	}
	names := make([]string, 40_000)
	for i := range names {
		names[i] = strings.NewReplacer("0", "g", "1", "h", "2", "i", "3", "j", "4", "k", "5", "l", "6", "m", "7", "n", "8", "o", "9", "p").Replace(
			fmt.Sprintf("%x.%s", i, strings.Repeat("x", 40))) // digits would be folded
	}
	coretest.SetGroup(t, o.Core, "large", names...)
	if _, err := o.GroupsBelow(t.Context(), []byte(`{"names":["large"]}`)); call.CodeOf(err) != call.TooMany {
		t.Errorf("a group that does not fit: %v; want too many", err)
	}
}

// What a sub-overlord says that lies, or is broken.
func TestHostileGroups(t *testing.T) {
	t.Parallel()
	o := opened(t)
	m, err := delegation.Parse([]byte("mid: {low: {low-1: {}}, mid-1: {}}\nother: {web1: {}}\n"))
	if err != nil {
		t.Fatal(err)
	}
	type result = session.GroupsResult
	limit := night.Or(1000, call.MaxMachines)
	endless := fmt.Sprintf("n[1-%d]", limit)
	deep := result{Groups: map[string]string{"web": "low-1"}}
	for range call.MaxHops {
		deep = result{Below: map[string]result{"low": deep}}
	}
	for _, tt := range []struct {
		name    string
		says    result
		members []string
		known   bool
		silent  []string
	}{
		{"others' machines", result{Groups: map[string]string{"web": "low-1,mid,mid-1,other,web1"}}, []string{"low-1", "mid-1"}, true, nil},
		{"a hop that is not there", result{Below: map[string]result{"other": {Groups: map[string]string{"web": "web1"}}}}, nil, false, nil},
		{"a machine that answers", result{Below: map[string]result{"mid-1": {Groups: map[string]string{"web": "mid-1,low-1"}}}}, nil, true, nil},
		{"another group", result{Groups: map[string]string{"db": "mid-1"}}, nil, false, nil},
		{"no list", result{Groups: map[string]string{"web": "mid-["}, Below: map[string]result{"low": {Groups: map[string]string{"web": "low-1"}}}}, []string{"low-1"}, true, []string{"mid"}},
		{"a list without end", result{Groups: map[string]string{"web": endless, "db": endless}}, nil, false, []string{"mid"}},
		{"no list of silent ones", result{Groups: map[string]string{"web": "mid-1"}, Silent: "a["}, nil, false, []string{"mid"}},
		{"silent ones of others", result{Silent: "low,other,web1"}, nil, false, []string{"low"}},
		{"in a circle", deep, nil, false, nil},
		{"a name of several", result{Groups: map[string]string{"web": "twin,mid-1,stray"}}, []string{"mid-1", "twin"}, true, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := o.newInquiry(Scope{Index: m.Index(), Barred: []string{"twin"}})
			room := limit
			g.take([]string{"db", "web"}, delegation.Path{"mid"}, tt.says, &room)
			members, known := g.below["web"]
			if !slices.Equal(members, tt.members) || known != tt.known || !slices.Equal(g.silent(), tt.silent) {
				t.Errorf("members %q, known %v, silent %q; want %q, %v, %q", members, known, g.silent(), tt.members, tt.known, tt.silent)
			}
		})
	}
}

// Who answers at length is left out first.
func TestFitting(t *testing.T) {
	t.Parallel()
	answers := []groupsAnswer{{hop: "a", size: 900}, {hop: "b", size: 10}, {hop: "c", size: 300}}
	got, silent := answersThatFit(answers, []string{"z"}, 500)
	if len(got) != 2 || !slices.Equal(silent, []string{"z", "a"}) {
		t.Errorf("fitting = %v, %q; want b and c, and z, a", got, silent)
	}
}

// In its time: a sub-overlord has less than who asks it.
func TestAskGroupsInTime(t *testing.T) {
	t.Parallel()
	o := opened(t)
	o.Fleet.EnrolledSub("deep")
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if answers, silent := o.askGroups(ctx, o.Fleet.Subs(), session.GroupsArgs{}); len(answers) != 0 || !slices.Equal(silent, []string{"deep"}) {
		t.Errorf("askGroups = %v, %q; want deep to be silent", answers, silent)
	}
}

func TestGroupsIn(t *testing.T) {
	t.Parallel()
	e, err := ParseTarget("@a,web*&@B:x*!@a", "@c,y")
	if err != nil {
		t.Fatal(err)
	}
	if got := e.Groups(); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Errorf("Groups = %q; want a, b, c", got)
	}
}

func FuzzGroups(f *testing.F) {
	for _, s := range []string{
		`{}`, `{"groups":{"web":"web[1,2]"},"silent":"dc1"}`, `{"below":{"dc1":{"groups":{"a":""},"below":{"r1":{}}}}}`, `{"groups":{"W":"a"}}`,
		`{"below":{"../x":{}}}`, strings.Repeat(`{"below":{"a":`, 17) + "{}" + strings.Repeat("}}", 17), `null`, `[`,
		`{"match":{"names":"web[1,2]","unjudged":"db1"},"below":{"r1":{"match":{"problem":"no"}}},"groups":{"batch/IDLE":"a"}}`, `{"match":5}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeGroups(b)
		if err != nil {
			if !errors.Is(err, errGroups) {
				t.Fatalf("error %v does not wrap errGroups", err)
			}
			return
		}
		again, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if len(again) > session.MaxGroupsAnswer {
			return // it was written more shortly
		}
		back, err := decodeGroups(again)
		if err != nil {
			t.Fatalf("accepted %q and not what it encodes to, %q: %v", b, again, err)
		}
		if third, err := json.Marshal(back); err != nil || !bytes.Equal(third, again) {
			t.Fatalf("%q encodes to %q, and that to %q (%v)", b, again, third, err)
		}
	})
}

func TestAnswerOfASubOverlordIsBounded(t *testing.T) {
	t.Parallel()
	deep := strings.Repeat(`{"below":{"a":`, call.MaxHops) + "{}" + strings.Repeat("}}", call.MaxHops)
	for answer, want := range map[string]string{
		"{}" + strings.Repeat(" ", session.MaxGroupsAnswer): "bytes, and the limit is",

		deep: "levels of overlords", `{"groups":{"Web":"a"}}`: "is not a valid group name", "[": "unexpected end",
		`{"below":{"Low":{}}}`: "is not a valid overlord name", `{"below":{"low":{"groups":{"a b":""}}}}`: "is not a valid group name",
	} {
		if _, err := decodeGroups([]byte(answer)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("decodeGroups(%.40q) = %v; want %q", answer, err, want)
		}
	}
	g, room := &inquiry{asked: true, verdicts: make(map[string]verdicts)}, 2
	err := g.takeMatch(delegation.Path{"mid"}, &session.MatchResult{Names: "a,b,c"}, &room)
	if err == nil || !strings.Contains(err.Error(), "more than") {
		t.Errorf("a match with more names than there is room for: %v", err)
	}
}

func TestQuestionAboutGroupsEndsEarly(t *testing.T) {
	t.Parallel()
	m, err := delegation.Parse([]byte("{mid: {a1}}"))
	must(t, err)
	g := opened(t).newSelector(t.Context(), Scope{Index: m.Index()}, nil)
	var groups []string
	for i := range session.MaxGroups + 1 {
		groups = append(groups, fmt.Sprint("g", i))
	}
	wantError(t, g.gather(t.Context(), groups, nil), call.Invalid, "at most")
	left, leave := context.WithCancel(t.Context())
	if leave(); g.gather(left, []string{"a"}, nil) == nil {
		t.Error("a caller that has left gets groups that may be incomplete")
	}
}

func TestSilenceIsMentionedOnlyForAnUnknownGroup(t *testing.T) {
	t.Parallel()
	if got := new(inquiry).silentSuffix(target.ErrGroup); got != "" {
		t.Errorf("when all have answered: %q", got)
	}
	if got := (&inquiry{mute: map[string]bool{"mid": true}}).silentSuffix(context.Canceled); got != "" {
		t.Errorf("for another error: %q", got)
	}
}
