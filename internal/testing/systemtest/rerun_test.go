//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetRerunLosesNoArgument(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	job := s.root.try("run m01 -o json --dir /usr -- false").exits(3).readKey("job")
	s.root.onTerminal("job", "rerun", job, "--", "pwd").shows(" dir").shows("nothing was sent").exits(2)
	s.root.do("job rerun " + job + " --dir /usr -- pwd").prints("/usr")
}

func TestFleetRerunWithARosterShowsWhatItKeeps(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	job := s.alice.try("run * -o json --batch 1 --dir /usr -- false").exits(3).readKey("job")
	s.alice.try("job rerun " + job + " -- pwd").exits(2).tells("job rerun " + job + " --dir /usr -- pwd")
	s.alice.do("job rerun "+job+" --dir /usr -- pwd").prints("/usr").
		tells("with the stages that the overlord recorded: --batch 1", "stage 2 of 2")

	job = s.alice.try("run * -o json --batch 1 --dir /usr -- false").exits(3).readKey("job")
	s.root.do("audit redact " + job)
	s.alice.onTerminal("job", "rerun", job, "--", "pwd").shows("not all arguments of job").exits(2)

	job = s.alice.try("call * file.write -o json --batch 1 --dry-run content=x path=" + s.dir + "/no/f").
		exits(3).readKey("job")
	s.alice.try("job rerun "+job).exits(2).tells("must specify the method yourself", " --dry-run ", " --batch 1")
}
