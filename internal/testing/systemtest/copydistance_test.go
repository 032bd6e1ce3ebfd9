//go:build system

package systemtest_test

import (
	"crypto/rand"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/internal/testing/fleettest/delay"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// randomText returns bytes that do not compress.
func randomText(size int) string {
	b := make([]byte, size)
	rand.Read(b)
	return string(b)
}

// writeRandomTree returns a new directory.
func writeRandomTree(s *site, files, size int) string {
	name := rand.Text()
	s.shell("mkdir " + name)
	for i := range files {
		s.write(fmt.Sprint(name, "/", i), randomText(size))
	}
	return filepath.Join(s.dir, name)
}

// wantCopyRoundTrips copies new files until that takes few enough round trips. A heartbeat may add one.
func wantCopyRoundTrips(s *site, u *user, link *delay.Link, machine string, files, size, most int, flags ...string) {
	s.t.Helper()
	least := math.MaxInt
	for try := 0; try < 4 && least > most; try++ {
		from := writeRandomTree(s, files, size)
		line := append([]string{"copy", from, machine + ":" + from + ".copy"}, flags...)
		least = min(least, countOver(link, 100*time.Millisecond, 0, func() { u.run(line...).exits(0) }).RoundTrips)
		s.shell("diff -r " + from + " " + from + ".copy")
	}
	s.t.Logf("figure: %d files of %d bytes take %d round trips", files, size, least)
	if least > most {
		s.t.Errorf("%d files of %d bytes take %d round trips; want at most %d", files, size, least, most)
	}
}

// Seven files are no pack, and together too large for a hint. Each would cost two round trips of its own.
func TestFleetCopyNeedsFewRoundTrips(t *testing.T) {
	t.Parallel()
	d := startDistantSite(t, program.Today(t))
	wantCopyRoundTrips(d.site, d.alice, d.operatorLink, "m01", 1, 128<<10, 6)
	wantCopyRoundTrips(d.site, d.alice, d.agentLink, "m01", 1, 128<<10, 3)
	wantCopyRoundTrips(d.site, d.alice, d.agentLink, "m01", 7, 20_000, 10)

	// A hint is stored only where the file is.
	const secret = "the-secret-of-a-hint"
	d.alice.run("copy", d.write("secret", secret), "m01:"+t.TempDir()+"/secret").exits(0)
	for _, path := range holders(secret, d.state, filepath.Join(d.dir, "m01")) {
		if !strings.HasPrefix(path, d.state+"/blobs/") {
			t.Errorf("%s has the file's content", path)
		}
	}
}

func TestFleetCopyCrossesTheLinkOfASubOverlordInFewRoundTrips(t *testing.T) {
	t.Parallel()
	top, link := startSite(t, program.Today(t), 0), delay.New(t)
	distant := *top
	distant.address = link.To(top.address)
	sub := distant.sub(top, "dc1")
	sub.minion("dc1-1")
	sub.await(1)
	top.root.do("map build")

	wantCopyRoundTrips(top, top.root, link, "dc1-1", 10, 10_000, 4, "--delegate")
	wantCopyRoundTrips(top, top.root, link, "dc1-1", 7, 20_000, 12, "--delegate")
}

func TestFleetUploadOfALogIsCompressed(t *testing.T) {
	t.Parallel()
	d := startDistantSite(t, program.Today(t))
	for _, size := range []int{900_000, night.Or(2_000_000, 20_000_000)} { // Only the first joins a batch.
		var log strings.Builder
		for i := 0; log.Len() < size; i++ {
			fmt.Fprintf(&log, `10.0.%d.%d - - "GET /page/%d HTTP/1.1" 200 %d "-" "curl/8.5.0"`+"\n",
				i%7, i%251, i%40, size)
		}
		from := d.write("log", log.String())
		got := countOver(d.operatorLink, 50*time.Millisecond, 10, func() {
			d.alice.run("copy", from, "m01:"+from+".copy").exits(0)
		})
		d.shell("cmp log log.copy")
		if got.Up > int64(size/5) {
			t.Errorf("%d bytes have travelled for a log of %d", got.Up, size)
		}
	}
}

// Batches, compressed uploads, hints and lists of files each need both sides.
func TestFleetCopyWorksWithTheLastReleaseInEachRole(t *testing.T) {
	t.Parallel()
	for _, old := range []string{"client", "top", "sub", "agent"} {
		t.Run(old, func(t *testing.T) {
			t.Parallel()
			copyThroughVersions(t, func(role string) string {
				if role == old {
					return program.LastRelease(t)
				}
				return program.Today(t)
			})
		})
	}
}

func copyThroughVersions(t *testing.T, binary func(role string) string) {
	top := startSite(t, binary("top"), 0)
	top.install(binary("sub"))
	low := top.sub(top, "low")
	low.install(binary("agent"))
	low.minion("low-1")
	low.await(1)
	top.install(binary("client"))
	top.root.do("map build")
	alice := top.loginAt(top.address, "alice")

	copyTree := func(from string) {
		alice.run("copy", "--delegate", from, "low-1:"+from+".copy").exits(0)
		top.shell("diff -r " + from + " " + from + ".copy")
	}
	copyTree(writeRandomTree(top, 2, 100))

	tree := writeRandomTree(top, 20, 10_000)
	for _, name := range []string{"/large1", "/large2", "/large3"} {
		top.write(filepath.Base(tree)+name, randomText(300_000))
	}
	copyTree(tree)
	for _, name := range []string{"/3", "/7"} {
		top.write(filepath.Base(tree)+name, "changed"+name)
	}
	copyTree(tree)

	single := top.write("single", strings.Repeat("text", 300_000))
	alice.run("copy", "--delegate", single, "low-1:"+single+".copy").exits(0)
	top.shell("cmp single single.copy")
}
