//go:build system

package systemtest_test

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/sys/linux"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// resettingServer sends size bytes, and resets the connection when they have arrived.
func resettingServer(t *testing.T, size int) string {
	return tcpServer(t, func(c *net.TCPConn) {
		c.Read(make([]byte, 1))
		c.Write(make([]byte, size))
		raw, _ := c.SyscallConn()
		for left := 1; left > 0 && t.Context().Err() == nil; time.Sleep(time.Millisecond) {
			raw.Control(func(fd uintptr) { left, _ = linux.Unacknowledged(int(fd)) })
		}
		c.SetLinger(0)
	})
}

func TestFleetForwardPassesOnAReset(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	for _, size := range []int{0, 1000, 300_000} { // The last is more than the client's socket takes unread.
		forward, local := s.root.forward("m01:" + resettingServer(t, size))
		c, err := net.Dial("tcp", local)
		noError(t, err)
		defer c.Close()
		io.WriteString(c, "?")
		wait.Until(t, "forward reports the reset", func() bool {
			return strings.Contains(forward.err.String(), "has reset the connection")
		})
		if got, err := io.ReadAll(c); len(got) != size || !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the client reads %d bytes and %v; want %d and a reset", len(got), err, size)
		}
	}

	// During an upload the agent's write may be the call that learns of the reset.
	port, _ := strconv.Atoi(resettingServer(t, 1000))
	for range 10 {
		st, err := s.stream(s.conn, "m01", "tunnel.connect", map[string]any{"port": port})
		noError(t, err)
		go st.Write(make([]byte, 1<<20))
		if got, err := io.ReadAll(st); len(got) != 1000 || err != nil || !st.WasReset() {
			t.Errorf("an upload reads %d bytes and %v; want 1000 and a reset", len(got), err)
		}
		st.Close()
	}
}

func TestFleetEscapeFollowsAnUnreadPaste(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	nap, naps := naps(t, 600)
	sh := s.root.onTerminal("run", "-t", "m01", "--shell", "--", "stty raw -echo; echo ready; exec sleep "+nap)
	sh.shows("ready")
	typed := make(chan struct{})
	go func() {
		defer close(typed)
		sh.Type(strings.Repeat("x", 6<<20) + "\r~.")
	}()
	sh.exits(255)
	if t.Failed() { // The paste must end.
		drain := exec.CommandContext(t.Context(), "cat")
		drain.Stdin = sh.TTY
		go drain.Run()
	}
	<-typed
	s.until("the program has ended", func() bool { return len(naps()) == 0 })
}

func TestFleetTerminalAsSshdGivesIt(t *testing.T) {
	t.Parallel()
	needPrograms(t, "stat")
	s := startSite(t, program.Today(t), 1)
	for _, user := range []string{"root", "nobody"} {
		s.root.run("run", "-t", "m01", "--user", user, "--shell", "--", "stat -c '%A %U %G' $(tty)").
			exits(0).prints("crw--w---- " + user + " tty")
	}
	s.root.run("shell", "m01", "--user", "nobody").exits(1).prints("/nonexistent", "starts in /")
}

func TestFleetFirstContactOnAFullDisk(t *testing.T) {
	t.Parallel()
	needPrograms(t, "unshare")
	s := startSite(t, program.Today(t), 1)
	alice, disk := s.login("alice"), t.TempDir()
	noError(t, os.Chmod(disk, 0o700))
	c := alice.shell().run("-c", `exec unshare --mount sh -ec '
		mount -t tmpfs -o size=256k,mode=700 tmpfs "$0"; cp -a "$HOME/.config" "$0"
		head -c 262144 /dev/zero >"$0/filler" || :
		HOME=$0 XDG_CONFIG_HOME=$0/.config exec dominion connect "$1"' "$0" "$1"`, disk, "m01:"+echoServer(t))
	if c.exits(1).tells("dominion connect", "no space left"); strings.Contains(c.err.String(), "impersonating") {
		t.Errorf("a full disk is reported as an attack: %s", c.err)
	}
}
