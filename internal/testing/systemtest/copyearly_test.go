//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

// heldCopy is a copy of a large file whose upload stands still after 20 MB.
type heldCopy struct {
	*command
	from, to string
	release  func()
}

// startHeldCopy returns when a machine of the site has written a part of the file.
func startHeldCopy(s *site, u *user, line *fleettest.Proxy, name, machine string) heldCopy {
	s.t.Helper()
	c := heldCopy{from: s.write(name, ""), to: filepath.Join(s.t.TempDir(), name), release: line.HoldAfter(20e6)}
	s.t.Cleanup(c.release)
	s.shell("head -c 64M /dev/urandom >" + c.from) // The upload would compress zeros.
	earlier, _ := filepath.Glob(filepath.Join(s.dir, machine, "incoming/*.part"))
	c.command = u.start("copy", "--delegate", c.from, machine+":"+c.to)
	s.until("the machine has 10 MB", func() bool {
		staged, _ := filepath.Glob(filepath.Join(s.dir, machine, "incoming/*.part"))
		for _, part := range staged {
			if slices.Contains(earlier, part) {
				continue
			}
			if info, err := os.Stat(part); err == nil && info.Size() > 10e6 {
				return true
			}
		}
		return false
	})
	return c
}

func TestFleetLargeFileReachesMachinesDuringItsUpload(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	low := s.sub(s, "low")
	low.minion("low-1")
	low.await(1)
	s.root.run("map", "build").exits(0)
	line := fleettest.NewProxy(t, s.address, 1)
	alice, sh := s.loginAt(line.Address(), "alice"), s.root.shell()
	arrived := func(c heldCopy) { sh.run("-c", fmt.Sprintf("cmp %s %s && rm %[2]s", c.from, c.to)).exits(0) }

	c := startHeldCopy(low, alice, line, "through-a-sub-overlord", "low-1")
	c.release()
	c.exits(0)
	arrived(c)

	c = startHeldCopy(s, alice, line, "across-a-restart", "m01")
	s.overlord.kill()
	c.release()
	s.up()
	c.exits(0)
	arrived(c)

	c = startHeldCopy(low, alice, line, "changed-meanwhile", "low-1")
	sh.run("-c", "cp -p $0 $0.intact && echo x | dd conv=notrunc bs=1M seek=50 of=$0", c.from).exits(0)
	c.release()
	c.exits(1).tells("the file changed while it was being read")
	if fleettest.Exists(c.to) {
		t.Error("the machine has accepted other bytes than those that were signed")
	}
	c.from += ".intact" // Every hop resumes, so none may hold a changed byte.
	alice.run("copy", "--delegate", c.from, "low-1:"+c.to).exits(0)
	arrived(c)

	// The repeated command sends only the rest, which the line still lets pass.
	c = startHeldCopy(s, alice, line, "repeated", "m01")
	c.signal(syscall.SIGINT)
	c.awaitTells("cancelling the job")
	c.release()
	c.exits(130)
	t.Cleanup(line.HoldAfter(60e6))
	alice.run("copy", c.from, "m01:"+c.to).exits(0)
	arrived(c)
}

func TestFleetAbandonedCopyIsNotCompletedByAnother(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.root.run("map", "build").exits(0)
	line := fleettest.NewProxy(t, s.address, 1)
	c := startHeldCopy(s, s.loginAt(line.Address(), "alice"), line, "old", "m01")
	c.signal(syscall.SIGKILL)
	c.release()
	s.root.run("copy", s.write("new", "new"), "m01:"+c.to).exits(0)
	s.root.run("copy", c.from, "m01:"+filepath.Join(t.TempDir(), "archive")).exits(0)
	var jobs []client.JobInfo
	s.until("alice's job has ended", func() bool {
		jobs, _ = s.conn.Jobs(t.Context(), client.JobFilter{Operator: "alice"})
		return len(jobs) == 1 && !jobs[0].Open()
	})
	results := s.root.run("job", "results", jobs[0].ID.String()).exits(3)
	if said := results.out.String() + results.err.String(); !strings.Contains(said, "the command that was uploading "+
		"this file has disconnected") {
		t.Errorf("the job's result: %s", said)
	}
	s.root.shell().run("-c", `test "$(head -c 9 $0)" = new`, c.to).exits(0)
}

func TestFleetUploadEndsWhenNoMachineNeedsIt(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	s.root.do("map build")
	line := fleettest.NewProxy(t, s.address, 1)
	alice := s.loginAt(line.Address(), "alice")
	c := startHeldCopy(s, alice, line, "cancelled", "m01")
	s.root.do("job cancel " + s.openJobs("alice")[0].Job)
	c.exits(3).tells("cancelled")
	c.release()

	s.shell("cp -p " + c.from + " " + c.to)
	t.Cleanup(line.HoldAfter(1e6))
	alice.run("copy", c.from, "m01:"+c.to).exits(0).prints("changed: false")
}
