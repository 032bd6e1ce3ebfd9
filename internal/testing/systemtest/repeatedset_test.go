//go:build system

package systemtest_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	rt "dominion/internal/trust/roster/rostertest"
)

const nothingChanged = "nothing changed"

// setTrimLine returns the beginning of a schedule set whose expiry is a fixed date.
func setTrimLine() string {
	return "schedule set trim db1 --every 300d --until " + time.Now().AddDate(2, 0, 0).Format(time.DateOnly)
}

func TestFleetEqualScheduleAsksForOneApproval(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s, set := newRosterSite(t, guardedLines), setTrimLine()
	s.alice.do(set+" --dry-run -- true").prints("would add the schedule trim", "would wait for an approval")
	s.bob.do("approve").lacks("trim")

	first := s.alice.start(strings.Fields(set + " -- true")...)
	id := first.awaitRequest()
	second := s.alice.start(strings.Fields(set + " -- true")...)
	other := s.alice.start(strings.Fields(set + " -- false")...)
	if second.awaitRequest() != id || other.awaitRequest() == id {
		t.Fatalf("only the equal command must join the request %s", id)
	}
	s.bob.do("approve --yes " + id)
	first.exits(0).prints("trim, active")
	second.exits(0).prints("trim, active")

	s.alice.do(set + " -- true").tells(nothingChanged).neverTells("dominion approve")
}

func TestFleetOnlyTheOwnSignatureMakesASetIdle(t *testing.T) {
	t.Parallel()
	s, set := newRosterSite(t, openLine), setTrimLine()
	const rule = "rule set * first --when false"
	s.alice.do(set + " -- true")
	s.alice.do(rule)

	// The overlord keeps saying that an earlier version is in force.
	replay := s.repeatAnswer(s.alice, "PreviewSetSchedule")
	s.alice.do(set + replay + " -- true").tells(nothingChanged)
	s.alice.do(set + replay + " -- false").neverTells(nothingChanged)
	s.alice.do(set + replay + " -- true").neverTells(nothingChanged)

	// Work moves to a newer ssh key.
	old := "    - " + rt.KeyOf("alice") + "\n"
	text := strings.Replace(string(s.version.Text), old, old+"    - "+rt.KeyOf("new")+"\n", 1)
	s.publish(rt.Seal(s.version.Succeed([]byte(text)), "bob", "safe"))
	s.alice.do(rule).tells(nothingChanged)
	rt.WriteKey(s.alice.home, "new")
	s.alice.do(rule + " --dry-run").prints("another of your ssh keys")
	s.alice.do(set + " -- true").neverTells(nothingChanged)
	s.alice.do(rule).neverTells(nothingChanged)

	// A preview needs no ssh key.
	noError(t, os.RemoveAll(s.alice.home+"/.ssh"))
	s.alice.do(set + " --dry-run -- true").prints("would not change")
	s.alice.do(set+" --dry-run -- false").prints("would change", "could not sign")
	s.alice.do("rule set * second --when false --dry-run").prints("+ rule second", "could not sign")

	s.root.try(rule + " --dry-run").exits(1).tells("would stop the rules")
	s.root.try(set + " --dry-run -- true").exits(1).tells("would stop the schedule")
}

func TestFleetRestoredSettingsAreSetAgain(t *testing.T) {
	night.Only(t)
	t.Parallel()
	s, set := startSite(t, program.Today(t), 1), setTrimLine()+" -- true"
	const rule = "rule set * first --when false"
	s.root.do(set)
	s.root.do(rule)
	s.root.do("backup backup.tar.gz")
	s.root.do("rule set * later --when false")
	s.awaitRules("m01", "first", "later")

	s.restoreInPlace()
	s.await(1)
	s.root.try(setTrimLine() + " --dry-run -- true").exits(1)
	s.root.do("recover --confirm --force")
	s.root.do(rule + " --dry-run").prints("restored from a backup")
	s.root.do(set).prints("trim, active").neverTells(nothingChanged)
	s.root.do(rule).neverTells(nothingChanged)
	s.root.do(set).tells(nothingChanged)
	s.root.do(rule).tells(nothingChanged)
}

func TestFleetEachJobOfACIRunnerFindsItsScheduleSet(t *testing.T) {
	night.Only(t)
	t.Parallel()
	c, set := newCompany(t), setTrimLine()+" -- true"
	job := claims{"aud": "fleet", "project_id": 9007199254740993, "ref": "tags/v1"}
	first, second := c.user("first"), c.user("second")
	c.signOn(first, "--token-file", c.signToken("job", job)).exits(0)
	first.do(set).neverTells(nothingChanged)
	c.signOn(second, "--token-file", c.signToken("job", job)).exits(0)
	second.do(set).tells(nothingChanged)
}
