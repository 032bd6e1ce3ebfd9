package directory

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/store/metatest"
	"dominion/internal/wire/session"
)

func applyText(old *Records, text string, room int) (*Records, error) {
	var page session.DirectoryResult
	if err := json.Unmarshal([]byte(text), &page); err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	return old.Apply([]session.DirectoryResult{page}, room)
}

func readRecords(t *testing.T, via, text string) *Records {
	t.Helper()
	r, err := applyText(&Records{Via: via}, text, MaxBranchRecords)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestChangeLeavesTheEarlierRecordsAsTheyWere(t *testing.T) {
	const first = `{"version":"1","records":[{"machines":"x[1,2]","labels":{"env":"prod"}}],"catalogue":{"groups":{"g":{}}}}`
	old := readRecords(t, "a", first)
	next, err := applyText(old, `{"version":"2","change":true,"gone":"x1","records":[{"machines":"x2"}]}`, 1000)
	if err != nil {
		t.Fatal(err)
	}

	want := readRecords(t, "a", `{"version":"2","records":[{"machines":"x2"}],"catalogue":{"groups":{"g":{}}}}`)
	if !next.Equal(want) || next.Size != want.Size || next.HasLabel("env", "") {
		t.Errorf("after the change: %+v; want %+v", next, want)
	}
	if !old.Equal(readRecords(t, "a", first)) {
		t.Errorf("the earlier records have become %+v", old)
	}
}

func TestMalformedOrLargeRecordsAreRefused(t *testing.T) {
	repeated := strings.Repeat(`{"machines":"x[1-20]"},`, 10)
	for text, want := range map[string]call.Code{
		`{"records":[{"machines":"x["}]}`:                     call.Invalid,
		`{"gone":"x*"}`:                                       call.Invalid,
		`{"records":[{"machines":"x","labels":{"A b":"c"}}]}`: call.Invalid,
		`{"records":[{"machines":"x","groups":["Web"]}]}`:     call.Invalid,
		`{"catalogue":{"groups":{"a/b":{}}}}`:                 call.Invalid,
		`{"version":"` + strings.Repeat("v", 65) + `"}`:       call.Invalid,
		`{"records":[{"machines":"x[1-100]"}]}`:               call.TooMany,
		`{"records":[` + repeated + `{"machines":"y"}]}`:      call.TooMany,
	} {
		if _, err := applyText(&Records{Via: "a"}, text, 1000); call.CodeOf(err) != want {
			t.Errorf("Apply(%.60s) = %v; want the code %v", text, err, want)
		}
	}
}

func TestHigherOverlordWinsAndASuccessorInheritsNoRecord(t *testing.T) {
	const above = `{"version":"1","records":[{"machines":"p,late","labels":{"env":"high"}},{"machines":"e","since_ms":1}]}`
	const below = `{"version":"1","records":[{"machines":"p","labels":{"env":"low","rack":"7"}},{"machines":"e","since_ms":1}]}`
	for places, want := range map[string]map[string]string{
		"a/r/p a/r/late a/r/e#1": {"p": "env=high rack=7", "late": "unknown", "e": "", "removed": ""},
		"a/r/e#2":                {"e": "unknown"},
	} {
		src := readSources(t, "a/r/ "+places)
		src.records = map[string]*Records{"a": readRecords(t, "a", above), "a/r": readRecords(t, "a/r", below)}
		d := newClaims(new(Directory), false).buildNext(src, time.Now())
		for name, text := range want {
			labels, isKnown := d.ListWords("a/r").FindLabels(name)
			got := labels.String()
			if !isKnown {
				got = "unknown"
			}
			if got != text {
				t.Errorf("with %s, %s has %q; want %q", places, name, got, text)
			}
		}
	}
}

func TestRecordsAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaRecords.At("a"), `{"via":"a","version":"1","records":[{"machines":"x[1,2]",`+
		`"labels":{"env":"prod"},"groups":["g"]}],"catalogue":{"groups":{"d":{"target":"*","where":"true"},"g":{}}}}`)
}

func readWholeCopy(records *Records) {
	c, _ := NewCopy(records, nil)
	for _, level := range c.ListLevels() {
		for name := range level.Groups {
			level.Group(name)
			level.LiveGroup(name)
		}
	}
}

func FuzzRecords(f *testing.F) {
	f.Add(`{"catalogue":{"above":[{"name":"t","groups":{"g":{}}}]},
		"records":[{"machines":"x","above":[{"author":"t","groups":["g"]}],"aside":[{"labels":{"a":"b"}}]}]}`)
	f.Add(`{"version":"1","records":[{"machines":"x[1,2]","labels":{"a":"b"},"groups":["g"],"since_ms":1}],"gone":"y"}`)
	f.Add(`{"change":true,"catalogue":{"groups":{"d":{"target":"*","where":"labels.a == 'b'"}},"sources":["s"]}}`)
	f.Add(`{"records":[{"machines":"x","maintenance":[{"since_ms":-1,"until_ms":9e15,"reason":"\n"}]}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		const room = 1 << 16
		if records, err := applyText(new(Records), text, room); err == nil {
			readWholeCopy(records)
		}

		r, err := applyText(&Records{Via: "a"}, text, room)
		if code := call.CodeOf(err); code == call.Invalid || code == call.TooMany {
			return
		}
		if err != nil || r.Size > room {
			t.Fatalf("Apply = %+v, %v", r, err)
		}
		for name := range r.Catalogue.Groups {
			r.FindDynamicGroup(name)
		}

		stored, err := json.Marshal(r)
		var back Records
		if err != nil || json.Unmarshal(stored, &back) != nil || len(back.machines) != len(r.machines) {
			t.Fatalf("accepted %q, but not what it is stored as, %q: %v", text, stored, err)
		}
	})
}

func TestOnlyANewMachineAwaitsItsRecord(t *testing.T) {
	src := readSources(t, "a/recorded a/new b/unreported")
	src.records = map[string]*Records{"a": readRecords(t, "a", `{"version":"1","records":[{"machines":"recorded"}]}`)}
	d := newClaims(new(Directory), false).buildNext(src, time.Now())
	for name, want := range map[string]bool{"recorded": false, "new": true, "unnamed": true, "unreported": false} {
		if got := d.AwaitsRecord(name); got != want {
			t.Errorf("AwaitsRecord(%s) = %t; want %t", name, got, want)
		}
	}
}
