// Package pty gives tests a terminal.
package pty

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// Terminal is a pseudo-terminal, 60 columns wide, that records its screen.
type Terminal struct {
	TTY *os.File // the side that a program reads and writes

	t      *testing.T
	master *os.File
	done   chan struct{}
	mu     sync.Mutex
	screen bytes.Buffer
}

// Open opens a terminal. The end of the test closes it.
func Open(t *testing.T) *Terminal {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if errors.Is(err, unix.ENOSPC) {
		t.Fatalf("all pseudo-terminals are in use, so some test does not close its own: %v", err)
	}
	if err != nil {
		t.Skipf("SKIPPED no pseudo-terminals here: %v", err)
	}
	t.Cleanup(func() { master.Close() })
	if err := unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	p := &Terminal{TTY: tty, t: t, master: master, done: make(chan struct{})}
	go p.record()
	t.Cleanup(func() { p.Close() })
	if err := unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 25, Col: 60}); err != nil {
		t.Fatal(err)
	}
	return p
}

// record reads until the second error. Linux can report the closed TTY (EIO) while
// its last bytes are still on their way; a read that begins after the close gets them.
func (p *Terminal) record() {
	defer close(p.done)
	buf := make([]byte, 4096)
	for failed := 0; failed < 2; {
		n, err := p.master.Read(buf)
		if err != nil {
			failed++
		}
		p.mu.Lock()
		p.screen.Write(buf[:n])
		p.mu.Unlock()
	}
}

// Type sends text as if a user typed it.
func (p *Terminal) Type(text string) {
	p.t.Helper()
	if _, err := p.master.WriteString(text); err != nil {
		p.t.Fatal(err)
	}
}

// Screen returns the output so far.
func (p *Terminal) Screen() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.screen.String()
}

// Close waits until no process holds the terminal, and returns all its output.
func (p *Terminal) Close() string {
	p.TTY.Close() // a second close does no harm
	<-p.done
	p.master.Close() // Linux has only 4,096 terminals, and one test may open more.
	return p.Screen()
}
