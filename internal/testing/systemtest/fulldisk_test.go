//go:build system

package systemtest_test

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/sys/diskfree"
	"dominion/internal/testing/fleettest/program"
)

const nothingToDelete = "the disk is full, and the overlord has nothing left that it can delete"

// withoutHooks adds an empty folder for hooks to a configuration.
func withoutHooks(t *testing.T, config string) string {
	return fmt.Sprintf("hooks: {dir: %s}\n%s", t.TempDir(), config)
}

// storeOutputs runs orders with 512 KiB of output each, and returns their jobs.
func storeOutputs(s *site, orders int) (jobs []string) {
	s.t.Helper()
	file := s.write("large", strings.Repeat("x", 512<<10))
	for range orders {
		c := s.root.run("call", "m01", "file.read", file, "limit=524288", "-o", "json").exits(0)
		jobs = append(jobs, c.account("m01").Job)
	}
	return jobs
}

// restartOnFullDisk fills the disk to its last block while the overlord is stopped.
func restartOnFullDisk(s *site, disk, config string) {
	s.t.Helper()
	s.overlord.stop()
	fillDisk(s.t, filepath.Join(disk, "fill-"+rand.Text()))
	s.write("overlord.yaml", withoutHooks(s.t, config))
	s.up()
}

func awaitOrdersAgain(s *site) {
	s.t.Helper()
	s.until("the store has no problem", func() bool { return s.status().StoreProblem == "" })
	s.root.run("run", "m01", "--", "echo", "still here").exits(0).prints("still here")
	s.root.run("audit", "verify").exits(0)
}

func TestFleetShorterRetentionFreesAFullDisk(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, withoutHooks(t, ""))
	jobs := storeOutputs(s, 30)
	if before := s.status().StoreBytes; before < 15<<20 {
		t.Fatalf("the store has %d bytes; want over 15 MiB", before)
	}

	// Deleting fills the write-ahead log, so the disk may be full again until the last deletion is done.
	restartOnFullDisk(s, disk, "retention: {outputs: 2M}")
	s.until("the store has at most 4 MiB", func() bool {
		size := s.status().StoreBytes
		return size > 0 && size <= 4<<20
	})
	s.until("the disk has most of what was deleted", func() bool {
		free, _, _ := diskfree.Of(disk)
		return free >= 6<<20
	})
	awaitOrdersAgain(s)
	s.root.run("status").exits(0).prints("store size")
	s.root.run("job", "results", jobs[len(jobs)-1], "-o", "json").exits(0).prints("xxxxxxxx")
	if strings.Contains(s.overlord.said(), nothingToDelete) {
		t.Errorf("the log says that nothing can be deleted: %s", s.overlord.tail())
	}
}

func TestFleetShorterRetentionFreesADiskThatTheStoreHasNearlyFilled(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, withoutHooks(t, ""))
	storeOutputs(s, 30)
	s.overlord.stop()
	free, total, _ := diskfree.Of(disk)
	noError(t, os.WriteFile(filepath.Join(disk, "other"), make([]byte, free-total/12), 0o600))

	s.write("overlord.yaml", withoutHooks(t, "retention: {outputs: 2M}"))
	s.up()
	s.until("the disk has the space of the outputs", func() bool {
		free, _, _ := diskfree.Of(disk)
		return free > total/12+10<<20
	})
	s.root.run("job", "results", storeOutputs(s, 1)[0], "-o", "json").exits(0).prints("xxxxxxxx")
	s.root.run("audit", "verify").exits(0)
}

func TestFleetFullDiskLosesNothingThatTheSettingsKeep(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, withoutHooks(t, ""))
	jobs := storeOutputs(s, 4)
	restartOnFullDisk(s, disk, "log_level: debug")

	// The overlord tries to store its clock with each attempt to free the disk.
	s.until("the store takes no writes", func() bool {
		fillDisk(t, filepath.Join(disk, "fill-"+rand.Text()))
		return strings.Contains(s.overlord.said(), "cannot store the state of the clock")
	})
	s.root.run("run", "m01", "--", "true").exits(1).tells("is full", "lower retention")
	s.overlord.awaitSaid(nothingToDelete, "retention.outputs")
	tries := strings.Count(s.overlord.said(), "cannot store the state of the clock")
	s.until("it has tried again", func() bool {
		return strings.Count(s.overlord.said(), "cannot store the state of the clock") > tries+3
	})
	for _, message := range []string{nothingToDelete, "the store is not accepting writes"} {
		if n := strings.Count(s.overlord.said(), message); n != 1 {
			t.Errorf("the log has %q %d times; want once", message, n)
		}
	}

	for _, job := range jobs {
		s.root.run("job", "results", job, "-o", "json").exits(0).prints("xxxxxxxx")
	}
	s.root.run("cert", "revoke", "m01").exits(0)
	s.root.run("audit", "verify").exits(0)
}

func TestFleetFullDiskDropsOnlyCachedFilesThatNoJobNeeds(t *testing.T) {
	t.Parallel()
	s, disk := onSmallDisk(t, withoutHooks(t, "blobs: {keep_free: 1M}"))
	away := s.minion("m02")
	s.await(2)
	away.stop()
	s.await(1)

	unused, needed := make([]byte, 8<<20), make([]byte, 1<<20)
	rand.Read(unused)
	rand.Read(needed)
	arrives := filepath.Join(s.dir, "arrives")
	s.root.run("copy", s.writeOpen("unused", string(unused)), "m01:"+filepath.Join(s.dir, "copied")).exits(0)
	s.root.run("copy", s.write("needed", string(needed)), "m02:"+arrives, "--async", "--wait-for", "1h").exits(0)

	restartOnFullDisk(s, disk, "blobs: {keep_free: 1M}")
	awaitOrdersAgain(s)
	if _, err := os.Stat(fmt.Sprintf("%s/blobs/%x", s.state, sha256.Sum256(unused))); !os.IsNotExist(err) {
		t.Errorf("the unused file is still in the cache: %v", err)
	}
	s.minion("m02")
	s.until("the waiting copy arrives", func() bool {
		got, _ := os.ReadFile(arrives)
		return string(got) == string(needed)
	})
}

// The page on sizing has these figures.
func TestFleetStoreGrowsWithEachDistinctOutput(t *testing.T) {
	t.Parallel()
	const machines, orders = 8, 100
	config := filepath.Join(t.TempDir(), "overlord.yaml")
	noError(t, os.WriteFile(config, []byte(withoutHooks(t, "")), 0o600))
	s := startSite(t, program.Today(t), machines, "--config", config)
	measureOrder := func(target string, command ...string) int {
		before := s.status().StoreBytes
		for range orders {
			s.root.run(append([]string{"run", target, "--"}, command...)...).exits(0)
		}
		return int(s.status().StoreBytes-before) / orders
	}

	one := measureOrder("m01", "date", "+%s.%N")
	all := measureOrder("*", "date", "+%s.%N")
	eachResult := (all - one) / (machines - 1)
	t.Logf("figure: an order that prints the time takes %d bytes for one machine and %d for %d: %d for a result",
		one, all, machines, eachResult)
	if eachResult < 200 || eachResult > 700 {
		t.Errorf("a result with its own output takes %d bytes; update the page on sizing", eachResult)
	}
}
