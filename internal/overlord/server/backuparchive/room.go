package backuparchive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"dominion/internal/overlord/server/backupstatus"
	"dominion/internal/sys/await"
	"dominion/internal/sys/diskfree"
)

// checkRoom fails unless the disk of dir can take more bytes and keep its margin.
func checkRoom(dir string, more int64) error {
	free, total, ok := diskfree.Of(dir)
	if margin := backupstatus.Margin(total); ok && free-more < margin {
		return fmt.Errorf("not enough disk space for %s: %d MiB free, %d MiB needed, and %d MiB must stay free",
			dir, free>>20, more>>20+1, margin>>20)
	}
	return nil
}

// roomWriter writes to a file while its disk has room.
type roomWriter struct {
	file *os.File
	dir  string
}

func (w roomWriter) Write(b []byte) (int, error) {
	if err := checkRoom(w.dir, int64(len(b))); err != nil {
		return 0, err
	}
	return w.file.Write(b)
}

// watchRoom runs work, which writes to the disk of dir by itself, and cancels it when the room ends. It calls tick
// meanwhile.
func watchRoom(ctx context.Context, dir string, tick func(), work func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	full := make(chan error, 1)
	go func() {
		defer cancel()
		var err error
		for err == nil && await.Sleep(ctx, 20*time.Millisecond) == nil {
			tick()
			err = checkRoom(dir, 0)
		}
		full <- err
	}()
	err := work(ctx)
	cancel()
	if cause := <-full; cause != nil {
		return cause
	}
	return err
}

// onSameDisk reports whether two paths are on one file system.
func onSameDisk(a, b string) bool {
	var x, y syscall.Stat_t
	return syscall.Stat(a, &x) == nil && syscall.Stat(b, &y) == nil && x.Dev == y.Dev
}

// takeTurn waits until no other backup or restore works on a state directory. The turn ends with release.
func takeTurn(ctx context.Context, state string, waiting func()) (release func(), err error) {
	f, err := os.Open(state)
	if err != nil {
		return nil, err
	}
	for first := true; ; first = false {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if err == nil {
			return func() {
				_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // a forked child may still have the descriptor
				f.Close()
			}, nil
		}
		if errors.Is(err, syscall.EWOULDBLOCK) {
			if first {
				waiting()
			}
			err = await.Sleep(ctx, 100*time.Millisecond)
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", state, err), f.Close())
		}
	}
}

// scratchPrefix begins the name of a folder for unfinished files.
const scratchPrefix = ".dominion-backup-"

// makeScratch makes an empty private folder in dir. Its name is the same each time, so what a killed run has left
// goes with the next one. The caller has the turn.
func makeScratch(dir, tag string) (string, error) {
	scratch := filepath.Join(dir, scratchPrefix+tag)
	if err := os.RemoveAll(scratch); err != nil {
		return "", err
	}
	return scratch, os.Mkdir(scratch, 0o700)
}

// removeScratch removes a folder of unfinished files. If that fails, the next run removes it.
func removeScratch(scratch string) { _ = os.RemoveAll(scratch) }
