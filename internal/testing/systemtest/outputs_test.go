//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
)

const answerNotKept = "the overlord has not kept the answer"

// moveToSmallDisk puts the state of an overlord that has not started yet on a disk of 48 MiB.
func (s *site) moveToSmallDisk() (disk string) {
	disk = smalldisk.New(s.t, "48m")
	s.state = filepath.Join(disk, "o")
	s.root = s.user("root", "DOMINION_STATE="+s.state)
	return disk
}

func leaveFree(t *testing.T, disk string, bytes int64) {
	t.Helper()
	free, _, _ := diskfree.Of(disk)
	noError(t, os.WriteFile(filepath.Join(disk, "other"), make([]byte, free-bytes), 0o600))
}

func TestFleetOutputsLargerThanTheDisk(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	disk := s.moveToSmallDisk()
	s.up("--autosign", "m*", "--config", s.write("overlord.yaml", withoutHooks(t, "")))
	s.minion("m01")
	s.await(1)

	jobs := storeOutputs(s, night.Or(80, 2000))
	free, _, _ := diskfree.Of(disk)
	t.Logf("figure: after %d outputs of 512 KiB on a disk of 48 MiB, %d MiB are free", len(jobs), free>>20)
	for _, job := range jobs[len(jobs)-10:] {
		s.root.do("job results -o json", job).prints("xxxxxxxx")
	}
	s.root.ends(3, "job results -o json "+jobs[0]).prints(`"not kept"`, `"size"`).lacks("xxxxxxxx").tells(answerNotKept)
	s.root.do("copy", s.write("small", strings.Repeat("x", 2<<20)), "m01:"+filepath.Join(s.dir, "copied"))
	s.root.do("status").lacks("are not kept")
	s.root.do("audit verify")

	// A redaction also removes the small fields that have stayed.
	s.root.do("audit redact", jobs[0])
	s.root.ends(3, "job results -o json "+jobs[0]).lacks(`"size"`)
	s.root.do("audit verify")
}

func TestFleetAnswersThatCannotBeStored(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.Today(t))
	topDisk := top.moveToSmallDisk()
	top.up("--autosign", "m*", "--config", top.write("overlord.yaml", withoutHooks(t, "")))
	top.minion("m01")
	top.minion("m02")
	_, token := top.token("low.sub", "--role", "overlord", "--name", "low")
	low, flags := top.below("low", "--token-file", token)
	lowDisk := low.moveToSmallDisk()
	low.up(flags...)
	low.minion("low-1")
	top.root.sees("ping m01,m02", "(2): alive")
	top.root.sees("ping low-1", "alive via low")
	leaveFree(t, topDisk, 2<<20)
	leaveFree(t, lowDisk, 2<<20)

	top.wantAnswerOnlyWhileWaiting()
	top.wantRerunWithoutOutputs()
	top.wantTruncatedOutputsCompared()

	top.root.do("copy", top.write("small", strings.Repeat("x", 22<<10)), "low-1:"+filepath.Join(top.dir, "copied"))
	low.root.do("status").prints("large outputs of jobs are not kept")
	if night.Or(false, true) { // The first warning about backups takes a minute.
		began := time.Now()
		low.until("half of that has passed", func() bool { return time.Since(began) > 30*time.Second })
		low.root.sees("status", "backups will soon fail")
	}
	noError(t, os.Remove(filepath.Join(lowDisk, "other")))
	low.root.do("status").lacks("are not kept", "backups will soon fail")
	top.root.do("audit verify")
}

func (s *site) wantAnswerOnlyWhileWaiting() {
	t := s.t
	waiting := s.root.do("run m01,m02,low-1 -o json --shell --", "seq 50000; echo $$").tells("were not saved")
	if n := strings.Count(waiting.out.String(), `\n49999\n`); n != 3 {
		t.Errorf("%d of 3 answers are whole", n)
	}
	job := waiting.account("low-1", "m01", "m02").Job
	for _, format := range []string{"--diff", "-o json", "-o jsonl", "-o csv", "-q"} {
		s.root.ends(3, "job results "+job+" "+format).lacks("49999", "(2)", "(3)", "the same").tells(answerNotKept)
	}
	s.root.ends(3, "job watch -o jsonl "+job).prints(`"exit":0`, `"ran":"yes"`)
	s.root.do("func m01 call command run", "seq 50000").prints("49999")
	s.root.run("func", "m01", "call", "-s", s.newest()).prints("REMOTE_ERROR", answerNotKept)

	id, _ := call.ParseJobID(job)
	conn := s.login("bob").dial()
	watched, err := conn.Watch(t.Context(), id, client.WatchOptions{})
	noError(t, err)
	defer watched.Close()
	results, err := watched.ByMachine()
	if r := results["m01"]; err != nil || r.Code == call.OK || r.Cause != call.NotKept {
		t.Errorf("a Go program gets %v with the cause %q, %v; want a failure", r.Code, r.Cause, err)
	}
	rerun, err := conn.PlanRerun(t.Context(), job, client.RerunOptions{Repeat: true})
	if err != nil || rerun.Names != nil {
		t.Errorf("PlanRerun = %+v, %v; want no machine, since all have succeeded", rerun, err)
	}
}

func (s *site) wantRerunWithoutOutputs() {
	ready := filepath.Join(s.dir, "ready")
	list := s.write("steps.yaml", "- run: seq 50000\n- run: test -e "+ready+"\n")
	job := s.root.ends(3, "steps "+list+" m01 -o json").tells("were not saved").account("m01").Job
	s.write("ready", "")
	s.root.do("job rerun --from-failed --steps", list, job).tells("from step 2: m01")
}

func (s *site) wantTruncatedOutputsCompared() {
	const middle = "seq 100000; printf '%010d' $1; seq 20000"
	s.root.do("run m01,m02 --diff --shell --", strings.Replace(middle, "$1", "$$", 1)).
		prints("differs:", "+0000").lacks("(2)")
	s.root.do("run m01,m02 --shell --", strings.Replace(middle, "$1", "7", 1)).prints("m[01-02] (2)")
}
