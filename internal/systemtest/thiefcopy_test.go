//go:build system

package systemtest_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"dominion/client"
)

// watchNames returns a function that reports whether anything has had a name in a folder, however briefly.
func watchNames(t *testing.T, dir string) func() bool {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	noError(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	_, err = unix.InotifyAddWatch(fd, dir, unix.IN_CREATE|unix.IN_MOVED_TO)
	noError(t, err)
	return func() bool {
		n, _ := unix.Read(fd, make([]byte, 4096))
		return n > 0
	}
}

// The thief changes files in the overlord's cache. A short one stalls the copy until its timeout.
func TestFleetThiefsBytesGetNoNameAtTheDestination(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	var checks []func()
	for _, size := range []int{2000, 1 << 20} {
		for lie, length := range map[string]int{"wrong": size, "short": size / 2, "long": 2 * size} {
			name := fmt.Sprint(lie, size)
			signed := name + strings.Repeat("#", size-len(name))
			file, folder := s.write(name, signed), t.TempDir()
			_, err := s.conn.Send(t.Context(), file, client.SendOptions{})
			noError(t, err)
			s.swapBlob([]byte(signed), bytes.Repeat([]byte("e"), length))

			hadName := watchNames(t, folder)
			c := s.alice.start("copy", file, "db1:"+folder+"/", "--timeout", "3s")
			checks = append(checks, func() {
				c.exits(3).tells("db1: ")
				if hadName() {
					t.Errorf("%s: the destination's folder has had a file", name)
				}
			})
		}
	}
	for _, check := range checks {
		check()
	}
}
