package packages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

const lockTick = 500 * time.Millisecond // retry interval for the lock

// ownMark is in the environment of the transactions that this module starts.
const ownMark = "DOMINION_TRANSACTION=1"

// A holder is the process that has the packages' lock. The zero value means that the lock is free.
type holder struct {
	program string
	pid     int  // zero: not known
	own     bool // an earlier call started it
}

// Error makes a holder the reason for a wait.
func (h holder) Error() string {
	switch {
	case h.own:
		return fmt.Sprintf("%s (process %d) is finishing an earlier call", h.program, h.pid)
	case h.pid > 0:
		return fmt.Sprintf("%s (process %d) is running", h.program, h.pid)
	}
	return "the process that holds the lock is unknown"
}

// lockHolder returns the holder of the first locked file (fcntl(2)). It takes no lock itself.
func lockHolder(files ...string) holder {
	for _, file := range files {
		f, err := os.Open(file)
		if err != nil {
			continue // it was never locked, or only root can tell
		}
		lock := unix.Flock_t{Type: unix.F_RDLCK} // only a writer conflicts with it
		err = unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock)
		f.Close()
		if err != nil || lock.Type == unix.F_UNLCK {
			continue
		}
		return cmp.Or(describeHolder(int(lock.Pid)), holder{program: "unknown"})
	}
	return holder{}
}

// describeHolder returns the zero value if there is no such process.
func describeHolder(pid int) holder {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return holder{}
	}
	name, err := p.Comm()
	if err != nil {
		return holder{}
	}
	env, _ := p.Environ() // it may have exited
	return holder{name, p.PID, slices.Contains(env, ownMark)}
}

// lockTimeout means that the wait for the lock is over.
type lockTimeout struct {
	limit time.Duration
	cause error
}

func (e *lockTimeout) Error() string {
	return fmt.Sprintf("another program has held the package manager's lock for %s: %v; a longer lock_wait may help",
		e.limit, e.cause)
}

// gaveUp reports whether an error ends the call: the context ended, or the wait for the lock did.
func gaveUp(ctx context.Context, err error) bool {
	_, late := errors.AsType[*lockTimeout](err)
	return late || err != nil && ctx.Err() != nil
}

// retryLocked retries f while another program holds the lock, for at most limit. f may return a holder.
func retryLocked(ctx context.Context, mgr manager, limit time.Duration, f func(context.Context) error) error {
	late := time.NewTimer(limit)
	defer late.Stop()
	tick := time.NewTicker(lockTick)
	defer tick.Stop()
	for {
		err := f(ctx)
		if _, held := errors.AsType[holder](err); err == nil || !held && !mgr.locked(err) {
			return err
		}
		select {
		case <-tick.C:
		case <-late.C:
			return &lockTimeout{limit, err}
		case <-ctx.Done():
			return fmt.Errorf("another program holds the package manager's lock (%v): %w", err, context.Cause(ctx))
		}
	}
}
