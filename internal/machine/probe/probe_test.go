package probe_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode"

	"dominion/internal/machine/probe"
)

const wait = time.Minute

func checked(services ...probe.Service) probe.Report {
	return probe.Report{Outcome: probe.Checked, Boot: 1, Services: services}
}

func rebooted(services ...probe.Service) probe.Report {
	return probe.Report{Outcome: probe.Checked, Boot: 2, Services: services}
}

func upFor(seconds uint32) probe.Report {
	return probe.Report{Outcome: probe.Checked, Boot: 2, UpSeconds: seconds}
}

func failed(name string, started uint64) probe.Service {
	return probe.Service{Name: name + ".service", IsFailed: true, Started: started}
}

func restarted(restarts, upSeconds uint32) probe.Service {
	return probe.Service{Name: "a.service", Restarts: restarts, UpSeconds: upSeconds}
}

func TestJudgeBlamesAChangeOnlyForNewTrouble(t *testing.T) {
	var (
		silent     = probe.NewReport(probe.Silent, "why")
		pinged     = probe.NewReport(probe.Pinged, "why")
		unreadable = probe.NewReport(probe.Unreadable, "why")

		healthy    probe.Verdict
		aFailed    = probe.Verdict{Failure: "then a.service failed", Blamed: []string{"a.service"}}
		suspect    = probe.Verdict{Restarted: []string{"a.service"}}
		onlyPinged = probe.Verdict{Warning: "the machine was only pinged; its services were not checked: why"}
	)
	for name, tt := range map[string]struct {
		before, after probe.Report
		want          probe.Verdict
	}{
		"all is well":         {checked(), checked(), healthy},
		"a new failure":       {checked(), checked(failed("a", 1)), aFailed},
		"an old failure":      {checked(failed("a", 1)), checked(failed("a", 1)), healthy},
		"an old and a new":    {checked(failed("b", 1)), checked(failed("a", 2), failed("b", 1)), aFailed},
		"a repair":            {checked(failed("a", 1)), checked(), healthy},
		"started, and failed": {checked(failed("a", 1)), checked(failed("a", 2)), aFailed},
		"fails at each boot":  {checked(failed("a", 1)), rebooted(failed("a", 2)), healthy},
		"fails at this boot":  {checked(), rebooted(failed("a", 2)), aFailed},
		"many failures": {
			checked(), checked(failed("e", 1), failed("d", 1), failed("c", 1), failed("b", 1), failed("a", 1)),
			probe.Verdict{
				Failure: "then a.service, b.service, c.service and 2 more failed",
				Blamed:  strings.Fields("a.service b.service c.service d.service e.service"),
			},
		},

		"restarted during the wait": {checked(), checked(restarted(1, 59)), suspect},
		"restarted before the wait": {checked(), checked(restarted(1, 60)), healthy},
		"an old loop":               {checked(restarted(9, 5)), checked(restarted(15, 5)), healthy},
		"an old loop after a boot":  {checked(restarted(9, 5)), rebooted(restarted(6, 5)), healthy},
		"a loop that began anew":    {checked(restarted(9, 5)), checked(restarted(6, 5)), suspect},
		"a loop of long ago":        {checked(restarted(9, 120)), checked(restarted(15, 5)), suspect},
		"one restart is no loop":    {checked(restarted(1, 5)), checked(failed("a", 1)), aFailed},
		"a failure became a loop":   {checked(failed("a", 0)), checked(restarted(6, 5)), suspect},

		"booted during the wait": {checked(), upFor(59), probe.Verdict{HasBooted: true}},
		"booted before the wait": {checked(), upFor(60), healthy},

		"silent":         {checked(), silent, probe.Verdict{Failure: "then the machine did not respond: why"}},
		"always silent":  {silent, silent, probe.Verdict{Failure: "then the machine did not respond: why"}},
		"no systemd":     {pinged, pinged, onlyPinged},
		"systemd broke":  {checked(), unreadable, probe.Verdict{Failure: "then its services could not be read: why"}},
		"never readable": {unreadable, unreadable, onlyPinged},
		"a new agent":    {pinged, checked(), healthy},
		"a new agent finds a failure": {
			pinged, checked(failed("a", 1)),
			probe.Verdict{Warning: "a service has failed or was restarted, but perhaps before the change"},
		},
		"silent before a failure": {
			silent, checked(failed("a", 1)),
			probe.Verdict{
				Failure: "a.service failed, and the state before the change is unknown",
				Blamed:  []string{"a.service"},
			},
		},
	} {
		if got := probe.Judge(tt.before, tt.after, wait); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: Judge = %+v; want %+v", name, got, tt.want)
		}
	}
}

func TestSecondWaitTellsALoopFromOneRestart(t *testing.T) {
	const looping = "then a.service kept being restarted"
	for name, tt := range map[string]struct {
		before, after probe.Report
		want          string
	}{
		"it stays up":                  {checked(), checked(restarted(1, 70)), ""},
		"it is restarted again":        {checked(), checked(restarted(2, 59)), looping},
		"the machine boots again":      {checked(), upFor(59), "then the machine kept rebooting"},
		"it fails":                     {checked(), checked(failed("a", 1)), "then a.service failed"},
		"its count passes the old one": {checked(restarted(9, 5)), checked(restarted(12, 5)), looping},
	} {
		got := probe.JudgeAgain(tt.before, tt.after, wait, []string{"a.service"})
		if got.Failure != tt.want || !got.IsFinal() {
			t.Errorf("%s: JudgeAgain = %+v; want the failure %q", name, got, tt.want)
		}
	}
}

func encodeFailures(n int, name string) []byte {
	report := checked()
	for i := range n {
		service := failed(fmt.Sprintf("%s%03d", name, i), 1<<63)
		service.Restarts = 1 << 31
		report.Services = append(report.Services, service)
	}
	answer, _ := json.Marshal(report)
	return answer
}

func TestParseAcceptsOnlyWhatAMachineMaySay(t *testing.T) {
	for answer, want := range map[string]probe.Outcome{
		string(encodeFailures(probe.MaxServices, strings.Repeat(`\`, 244))): probe.Checked,

		string(encodeFailures(probe.MaxServices+1, "a")): probe.Unreadable,
		string(encodeFailures(1, "\x1b[2J")):             probe.Unreadable,

		`{"outcome": "pinged"}`: probe.Pinged,
		`{"outcome": "other"}`:  probe.Unreadable,
		`{}`:                    probe.Unreadable,
		`null`:                  probe.Unreadable,
	} {
		if got := probe.Parse([]byte(answer)); got.Outcome != want {
			t.Errorf("Parse(%.80q) has the outcome %q; want %q", answer, got.Outcome, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(encodeFailures(2, "a"))
	f.Add([]byte(`{"outcome": "pinged", "why": "\u001b[2J\n", "services": [{}]}`))
	f.Add([]byte(`{"outcome": "checked", "services": [{"name": "a.service", "restarts": 1, "up_s": 4294967295}]}`))
	f.Fuzz(func(t *testing.T, answer []byte) {
		r := probe.Parse(answer)
		v := probe.Judge(checked(), r, wait)
		text := v.Failure + v.Warning
		if !r.HasAnswered() || len(text) > 1000 || strings.ContainsFunc(text, unicode.IsControl) {
			t.Fatalf("%q became %+v and %+v", answer, r, v)
		}

		encoded, _ := json.Marshal(r)
		if again := probe.Parse(encoded); again.Outcome != r.Outcome || len(again.Services) != len(r.Services) {
			t.Fatalf("%q became %+v, and at the next overlord %+v", answer, r, again)
		}
	})
}
