package file

import (
	"io"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
)

const attackVar = "DOMINION_TEST_ATTACK"

func TestMain(m *testing.M) {
	if dir := os.Getenv(attackVar); dir != "" {
		attack(dir)
		return
	}
	os.Exit(m.Run())
}

// attack is another user's process. Until its standard input ends it puts
// links to outside, FIFOs, hard links and directories in the place of f, g and
// the directory d that both lie in, and moves d away and back.
func attack(dir string) {
	var stop atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop.Store(true)
	}()
	his := dir + "/his"
	outside := dir + "/outside"
	look := func(times int) {
		for range rand.IntN(times) {
			_, _ = os.Lstat(his + "/d/f")
		}
	}
	for !stop.Load() {
		look(500)
		f := his + "/d/" + []string{"f", "g", "e"}[rand.IntN(3)]
		switch rand.IntN(7) {
		case 0:
			_ = os.RemoveAll(f)
			_ = os.Symlink(outside+"/f", f)
		case 1:
			_ = os.RemoveAll(f)
			_ = syscall.Mkfifo(f, 0o666)
		case 2:
			_ = os.Symlink(outside+"/f", his+"/d/next")
			_ = os.Rename(his+"/d/next", f)
		case 3:
			_ = os.RemoveAll(f)
			_ = os.Link(outside+"/f", f) // the kernel may let him, or not
		case 4:
			_ = os.RemoveAll(f)
			_ = os.Symlink(outside, f)
		default:
			_ = os.Rename(his+"/d", his+"/moved")
			if rand.IntN(2) == 0 {
				_ = os.Symlink(outside, his+"/d")
			} else {
				_ = syscall.Mkfifo(his+"/d", 0o666)
			}
			look(20)
			_ = os.Remove(his + "/d")
			_ = os.Rename(his+"/moved", his+"/d")
			continue
		}
		look(100)
		_ = os.RemoveAll(f)
	}
}
