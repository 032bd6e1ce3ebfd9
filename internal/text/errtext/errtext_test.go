package errtext

import (
	"regexp"
	"slices"
	"testing"
)

// Released programs and stored results have these words, so a failure here is never fixed by editing the test.
func TestWordsStayAsReleased(t *testing.T) {
	for _, tt := range [][2]string{
		{CancelledBefore, "cancelled before "},
		{Withdrawn, "withdrawn by the operator"},
		{NeverStarted, "; it never started"},
		{BeforeRestore, "; it may have run before the overlord was restored"},
		{NoSuchFile, "no such file"},
		{Vetoed, "a hook refuses it: "},
		{BeforeKey, ", key "},
		{Roster, "roster"},
		{OwnPolicy, "this machine's policy "},
		{StoppedByRoster, "stopped by the roster: "},
		{Halted, "the job was stopped twice, so no step follows"},
		{InMaintenance, "the machine is in maintenance (see: dominion minions --delegate)"},
		{Unreachable, "unreachable behind "},
		{WouldNotRestart, "the agent would not come back after a restart: "},
		{MapAdvice, "; mend it, or write a fresh one: dominion map build"},
		{Connected, "connected to "},
		{NotBackYet, "not connected since the overlord started"},
		{WasInMaintenance, "the machine was in maintenance"},
		{RenamedTo, "renamed to "},
		{RunByHand, ", run by hand"},
		{WithOverlap, " with --overlap"},
		{Unrecorded, "renewal of an unrecorded certificate"},
		{KeyKept, "removed while the top overlord did not answer"},
		{AgentStopped, "agent stopped"},
		{ConnectionLost, "connection lost"},
		{NoHeartbeat, "no heartbeat for "},
		{TakenBelow, "a machine below a sub-overlord has this name, or has left its labels or groups here"},
		{StillWaited, "it has not started, because it still waited for "},
		{Undecided, "its sub-overlord did not say whether the target includes it"},
		{RanBut, "ran, but "},
		{BeforeField, `field "`},
	} {
		if tt[0] != tt[1] {
			t.Errorf("%q has become %q", tt[1], tt[0])
		}
	}
}

func TestPatternsReadReleasedErrors(t *testing.T) {
	for _, tt := range []struct {
		pattern *regexp.Regexp
		text    string
		want    []string
	}{
		{FuncException(), "exceptions.ValueError: no", []string{"exceptions.ValueError"}},
		{FuncException(), "site.conf: no such file", nil},
		{HostedException(), "raised KeyError: a\nb (at site.py:7)", []string{"KeyError", "a\nb", "site.py:7"}},
		{HostedException(), "raised KeyError:", []string{"KeyError", "", ""}},
		{HostedException(), "exit 1", nil},
	} {
		var got []string
		if m := tt.pattern.FindStringSubmatch(tt.text); m != nil {
			got = m[1:]
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%q gives %q; want %q", tt.text, got, tt.want)
		}
	}
}
