package jobview

import (
	"regexp"
	"strings"
	"testing"

	"dominion/call"
	"dominion/client"
)

func TestReasonOfSeveralLinesIsShownOnce(t *testing.T) {
	const detail = "apt-get: exit 100: E: first\nE: second\x1b"
	for output, want := range map[string]string{
		`{"changed":false}`: `a[1-3,4] (4): failed: apt-get: exit 100: E: first
    E: second\x1b
    changed: false
4 of 4 machines failed: a[1-4]: apt-get: exit 100: E: first …`,
		"": `4 of 4 machines failed:
  a[1-4]: apt-get: exit 100: E: first
    E: second\x1b`,
	} {
		g := &client.Group{
			Names: strings.Fields("a1 a2 a3 a4"), Status: call.DidFail, Code: call.Failed,
			Detail: detail, Output: []byte(output),
		}
		got := viewOf(t, ViewFlags{}, "package.install", g)
		if got += ExplainIncomplete(call.Counts{Targeted: 4, Failed: 4}, []*client.Group{g}).Error(); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
}

func TestSummaryNamesTheFlagThatWouldLetTheOrderFinish(t *testing.T) {
	group := func(status call.Status, code call.Code, detail string) *client.Group {
		return &client.Group{Names: []string{"web1"}, Status: status, Code: code, Detail: detail}
	}
	late := group(call.DidFail, call.Timeout, "not done within 1s")
	offline := group(call.Unreachable, call.NoSession, "not connected since noon")
	failed := group(call.DidFail, call.Failed, "exit 1")
	silent := group(call.Unreachable, call.NoAnswer, "")
	stopped := group(call.Skipped, call.Stopped, "")
	for name, tt := range map[string]struct {
		groups []*client.Group
		flag   string
	}{
		"late":                 {groups: []*client.Group{late}, flag: "--timeout"},
		"stopped by an outage": {groups: []*client.Group{offline, stopped}, flag: "--ignore-unreachable"},
		"stopped by a failure": {groups: []*client.Group{offline, failed, stopped}},
		"stopped by a silence": {groups: []*client.Group{offline, silent, stopped}},
		"no rollout":           {groups: []*client.Group{offline}},
	} {
		text := ExplainIncomplete(call.Counts{Targeted: 3, Failed: 1}, tt.groups).Error()
		if got := regexp.MustCompile(`--\S+`).FindString(text); got != tt.flag {
			t.Errorf("%s: %s; want the flag %q", name, text, tt.flag)
		}
	}
}
