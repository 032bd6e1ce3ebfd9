//go:build system

package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/sys/process/processtest"
	"dominion/internal/testing/fleettest/wait"
)

// ownHome returns a cgroup of the test's own in which calls make theirs; it is
// gone at the end only if nothing was left in it.
func ownHome(t *testing.T) string {
	t.Helper()
	home, err := Cgroup()
	if err != nil {
		t.Skipf("SKIPPED: it needs a version 2 cgroup that this user may write to: %v", err)
	}
	dir, err := os.MkdirTemp(home, "processtest-*") //nolint:usetesting // a cgroup, and no directory of files
	if err != nil {
		t.Skipf("SKIPPED: it needs a version 2 cgroup that this user may write to: %v", err)
	}
	t.Cleanup(func() {
		if left := groupsIn(t, dir); len(left) > 0 {
			t.Errorf("cgroups are left: %q", left)
		}
		wait.Until(t, "the test's cgroup is removed", func() bool {
			removeEmpty(dir)
			_, err := os.Stat(dir)
			return errors.Is(err, fs.ErrNotExist)
		})
	})
	return dir
}

func groupsIn(t *testing.T, home string) []string {
	t.Helper()
	left, err := filepath.Glob(filepath.Join(home, groupPrefix+"*"))
	if err != nil {
		t.Fatal(err)
	}
	return left
}

// TestNoneIsLeft: those that left the process group end with the call too.
func TestNoneIsLeft(t *testing.T) {
	deaf := "trap '' TERM; "
	for _, test := range []struct {
		name, script string
		n            int // that sleep
	}{
		{"a session of its own", "setsid sleep NAP & wait", 1},
		{"forked twice, its parent gone", "(setsid sh -c 'sleep NAP & exit' &) ; sleep NAP", 2},
		{"without output", "setsid sleep NAP >/dev/null 2>&1 </dev/null & sleep NAP", 2},
		{"deaf", deaf + "setsid sh -c \"" + deaf + "sleep NAP & wait; sleep NAP\" & wait; sleep NAP", 1},
		{"in the group", "sleep NAP & wait", 1},
	} {
		for _, old := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, old kernel %t", test.name, old), func(t *testing.T) {
				home := ownHome(t)
				seconds, sleeping := processtest.Nap(t)
				quick := Runner{Grace: 200 * time.Millisecond, Cancel: 200 * time.Millisecond, Idle: 20 * time.Millisecond, Cgroup: func() (string, error) { return home, nil }}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				ended := make(chan error, 1)
				p := &process{}
				go func() {
					var err error
					if p, err = startIn(quick, strings.ReplaceAll(test.script, "NAP", seconds)); err != nil {
						ended <- err
						return
					}
					if old { // cgroup.kill is not there
						err = p.stopByHand(ctx)
					} else if !p.wait(ctx) {
						err = errors.New("it ended by itself")
					}
					p.group.release()
					ended <- err
				}()
				wait.Until(t, "all sleep", func() bool { return len(sleeping()) == test.n })
				cancel()
				if err := <-ended; err != nil {
					t.Fatal(err)
				}
				if left := sleeping(); len(left) > 0 {
					t.Errorf("processes %v still sleep", left)
				}
			})
		}
	}
}

// startIn begins a script as Run does.
func startIn(r Runner, script string) (*process, error) {
	c := shell(script, nil)
	p, err := r.spawn(&c, nil)
	if err == nil && p.group == nil {
		err = errors.New("it has no cgroup")
	}
	return p, err
}

// stopByHand does what kill does where cgroup.kill is not there.
func (p *process) stopByHand(ctx context.Context) error {
	<-ctx.Done()
	for range 1000 {
		if p.group.empty() {
			break
		}
		p.group.signal(syscall.SIGKILL, 0)
		<-time.After(time.Millisecond)
	}
	p.wait(ctx)
	if !p.group.empty() {
		return errors.New("something lives in the cgroup")
	}
	return nil
}

// TestDaemonLives: what a program leaves behind goes on, and its cgroup is
// removed by a call after its end.
func TestDaemonLives(t *testing.T) {
	home := ownHome(t)
	seconds, sleeping := processtest.Nap(t)
	quick := Runner{Grace: time.Second, Cancel: time.Second, Idle: 20 * time.Millisecond, Cgroup: func() (string, error) { return home, nil }}
	ctx, cancel := context.WithCancel(t.Context())
	if _, err := quick.Run(ctx, shell("setsid sleep "+seconds+" >/dev/null 2>&1 </dev/null &", nil)); err != nil {
		t.Fatal(err)
	}
	cancel() // as the agent does at the end of each call
	again := func() {
		t.Helper()
		if _, err := quick.Run(t.Context(), shell("true", nil)); err != nil {
			t.Fatal(err)
		}
	}
	again()
	if n := len(groupsIn(t, home)); n != 1 {
		t.Errorf("%d cgroups; want that of the daemon alone", n)
	}
	wait.Until(t, "the daemon sleeps", func() bool { return len(sleeping()) == 1 }) // it is a shell at first
	_ = syscall.Kill(sleeping()[0], syscall.SIGKILL)
	wait.Until(t, "its cgroup is removed by a later call", func() bool { again(); return len(groupsIn(t, home)) == 0 })
}

// TestCgroupsAtOnce: calls that begin and end together do not remove each other's.
func TestCgroupsAtOnce(t *testing.T) {
	home := ownHome(t)
	quick := Runner{Grace: time.Second, Cancel: time.Second, Idle: 20 * time.Millisecond, Cgroup: func() (string, error) { return home, nil }}
	ended := make(chan error)
	const n, rounds = 8, 20
	for range n {
		go func() {
			for range rounds {
				p, err := startIn(quick, "exit 0")
				if err != nil {
					ended <- err
					return
				}
				p.wait(t.Context())
				p.group.release()
			}
			ended <- nil
		}()
	}
	for range n {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}
