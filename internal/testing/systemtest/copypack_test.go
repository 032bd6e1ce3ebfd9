//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/program"
)

// Each hop carries a tree of small files once, in packs.
func TestFleetSmallFilesTravelInPacks(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	low := top.sub(top, "low")
	low.minion("low-1")
	low.minion("low-2")
	low.await(2)
	top.root.run("map", "build").exits(0)

	const files, size = 90, 2000 // A smaller tree would travel with each order.
	src := filepath.Join(top.dir, "src")
	if err := os.MkdirAll(filepath.Join(src, "sub"), 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range files {
		top.writeOpen(fmt.Sprint([]string{"src/", "src/sub/"}[i%2], i), strings.Repeat(fmt.Sprintf("%04d", i), size/4))
	}
	top.writeOpen("src/empty", "")
	for _, m := range []string{"low-1", "low-2"} {
		top.root.run("copy", "--delegate", src, m+":"+filepath.Join(top.dir, m)).exits(0)
		if got, want := listing(t, filepath.Join(top.dir, m)), listing(t, src); got != want {
			t.Errorf("%s has\n%swant\n%s", m, got, want)
		}
	}
	if sent := top.metric("dominion_blob_sent_bytes_total"); sent < files*size || sent > 1.3*files*size {
		t.Errorf("the top has sent %.0f bytes of a manifest and %d in files", sent, files*size)
	}
	if blobs, err := os.ReadDir(filepath.Join(low.state, "blobs")); err != nil || len(blobs) >= files/4 {
		t.Errorf("the sub-overlord has %d blobs: %v", len(blobs), err)
	}
	top.root.run("fetch", "--delegate", "low-1:"+src, "back").exits(0)
	top.root.shell().run("-c", `diff -r src "back/low-1$0"`, src).exits(0)
}

// Batches keep files open and old versions on the disk, which must not fail work that fits without them.
func TestFleetBatchesKeepToSmallLimits(t *testing.T) {
	t.Parallel()
	needPrograms(t, "prlimit", "unshare")
	s := startSite(t, program.Today(t), 3)
	s.process("m04", "prlimit", "--nofile=128:128", s.binary, "minion", "--state", filepath.Join(s.dir, "m04"), "--name", "m04",
		"--config", s.config, "--pin", s.pin, "--overlord", s.address)
	s.await(4)
	sh := s.root.shell()
	sh.run("-c", `set -e
		mkdir src fits disk && cd src && mkdir $(seq 150) && for d in *; do echo $d >$d/f; done && cd ..
		dominion copy src m04:$PWD/one & first=$!
		dominion copy src m04:$PWD/two && wait $first && diff -r src one && diff -r src two
		prlimit --nofile=128:128 dominion fetch "*:$PWD/src" back
		for m in m01 m02 m03 m04; do diff -r src back/$m$PWD/src; done`).exits(0)
	if sh.run("-c", "unshare -m true").cmd.ProcessState.ExitCode() != 0 {
		t.Skipf("SKIPPED %s: a small disk needs root", t.Name())
	}
	sh.run("-c", `head -c 1500000 /dev/urandom | split -b 100000 - fits/ && unshare -m sh -ec '
		mount -t tmpfs -o size=2m tmpfs disk
		for again in 1 2; do dominion fetch m01:$PWD/fits disk; done
		diff -r fits disk/m01$PWD/fits'`).exits(0)
}

func TestFleetOnlyChangedFilesOfATreeTravel(t *testing.T) {
	t.Parallel()
	top := startSite(t, program.Today(t), 0)
	sub := top.sub(top, "dc1")
	sub.minion("dc1-1")
	sub.await(1)
	top.root.do("map build")
	line := fleettest.NewProxy(t, top.address, 1)
	alice := top.loginAt(line.Address(), "alice")
	const files, size = 400, 13_000
	from, to := filepath.Join(top.dir, "src"), filepath.Join(top.dir, "dst")
	noError(t, os.Mkdir(from, 0o755))
	changeAndCopy := func(every int) (down, last float64) {
		for i := 0; i < files; i += every {
			top.writeOpen(fmt.Sprintf("src/%03d", i), randomText(size))
		}
		alice.run("copy", "--delegate", from, "dc1-1:"+to).exits(0)
		top.shell("diff -r " + from + " " + to)
		return top.metric("dominion_blob_sent_bytes_total"), sub.metric("dominion_blob_sent_bytes_total")
	}
	down, last := changeAndCopy(1)
	const most = files * size / 3
	defer line.HoldAfter(most)() // A command that uploads more never ends.
	if d, l := changeAndCopy(7); d-down > most || l-last > most {
		t.Errorf("a seventh of %d bytes has changed; the hops carried %.0f and %.0f", files*size, d-down, l-last)
	}
}
