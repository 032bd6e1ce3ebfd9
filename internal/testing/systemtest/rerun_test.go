//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// The oldest overlord keeps no line of an order, so its jobs are refused for another reason.
func TestFleetRerunLosesNoArgumentAtAReleasedOverlord(t *testing.T) {
	t.Parallel()
	program.EachRelease(t, func(t *testing.T, commit string) {
		s := startSite(t, program.Release(t, commit), 1)
		s.root.binary = program.Today(t)
		job := s.root.try("run m01 -o json --dir /usr -- false").exits(3).readKey("job")
		s.root.onTerminal("job", "rerun", job, "--", "pwd").shows(" dir").shows("nothing was sent").exits(2)
		again := "job rerun " + job + " --dir /usr"
		if commit == program.Releases(t)[0] {
			again += " --as-given"
		}
		s.root.do(again + " -- pwd").prints("/usr")
	})
}

func TestFleetRerunWithARosterShowsWhatItKeeps(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	job := s.alice.try("run * -o json --batch 1 --dir /usr -- false").exits(3).readKey("job")
	s.alice.try("job rerun " + job + " -- pwd").exits(2).tells("job rerun " + job + " --dir /usr -- pwd")
	s.alice.do("job rerun "+job+" --dir /usr -- pwd").prints("/usr").
		tells("with the stages that the overlord recorded: --batch 1", "stage 2 of 2")

	s.root.do("audit redact " + job)
	s.alice.onTerminal("job", "rerun", job, "--", "pwd").shows("not all arguments of job").exits(2)

	job = s.alice.try("call * file.write -o json --batch 1 --dry-run content=x path=" + s.dir + "/no/f").
		exits(3).readKey("job")
	s.alice.try("job rerun "+job).exits(2).tells("must specify the method yourself", " --dry-run ", " --batch 1")
}
