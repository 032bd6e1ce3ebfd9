// Package reload asks a daemon on this host to read its files again, and brings back the outcome.
//
// A daemon listens on an abstract Unix socket that is named after its process id. A file would not do: the
// configuration that names the state directory may be the very file that is broken, and the disk may be full. The
// client sends one byte, and the daemon answers with an [Outcome] as JSON. Each side checks the user of the other.
package reload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/linux"
)

// Mode is the byte of a request. It has what root has decided beyond the reload.
type Mode byte

// The modes.
const (
	Plain            Mode = 'r'
	WithoutPolicy    Mode = 'n' // The daemon drops a policy whose file is gone.
	ReplacePolicy    Mode = 'p' // The overlord stores its policy file, even if that may be stale.
	ConfirmAdmission Mode = 'a' // The overlord enrols by its own settings and hooks, even if another host's differed.
)

const (
	maxOutcome = 1 << 20          // bytes of JSON
	peerTime   = 10 * time.Second // for a client to send its request, or to take the answer
)

// Outcome is the result of one reload.
type Outcome struct {
	Refused  []string `json:"refused"`  // These files are not in force, and the reload has failed.
	Warnings []string `json:"warnings"` // These findings do not make the reload fail.
	// Unconfirmed has the sites at which the policy is not yet known to be in force.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// Request is a SIGHUP whose sender waits for the outcome. It is an os.Signal, so that one channel carries both.
type Request struct {
	mode Mode
	done chan Outcome // It has room for the one answer.
}

// Signal implements os.Signal.
func (*Request) Signal() {}

// String implements os.Signal.
func (*Request) String() string { return "reload" }

// Answer gives the outcome to the sender of s, if s is a Request. Call it once for each signal.
func Answer(s os.Signal, o Outcome) {
	if r, ok := s.(*Request); ok {
		r.done <- o
	}
}

// ModeOf returns the mode of a Request, and Plain for a signal.
func ModeOf(s os.Signal) Mode {
	if r, ok := s.(*Request); ok {
		return r.mode
	}
	return Plain
}

// Send passes a request to a daemon's channel, and waits for the outcome.
func Send(ctx context.Context, daemon chan<- os.Signal, mode Mode) (Outcome, error) {
	r := &Request{mode: mode, done: make(chan Outcome, 1)}
	select {
	case daemon <- r:
	case <-ctx.Done():
		return Outcome{}, context.Cause(ctx)
	}
	select {
	case o := <-r.done:
		return o, nil
	case <-ctx.Done():
		return Outcome{}, context.Cause(ctx)
	}
}

func socketOf(pid int) string { return "@dominion-reload-" + strconv.Itoa(pid) }

// Listen opens the socket of this process.
func Listen() (net.Listener, error) { return net.Listen("unix", socketOf(os.Getpid())) }

// Serve passes the requests of root and of this process's user to the daemon, one at a time. It closes ln and
// returns when ctx ends.
func Serve(ctx context.Context, ln net.Listener, daemon chan<- os.Signal) {
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	defer ln.Close()
	for ctx.Err() == nil {
		conn, err := ln.Accept()
		if err != nil { // The process may be out of descriptors for a while.
			_ = await.Sleep(ctx, time.Second)
			continue
		}
		serveConn(ctx, conn, daemon)
	}
}

func serveConn(ctx context.Context, conn net.Conn, daemon chan<- os.Signal) {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer conn.Close()
	if uid, err := askPeer(conn, linux.PeerUID); err != nil || uid != 0 && int(uid) != os.Geteuid() {
		return
	}
	var ask [1]byte
	_ = conn.SetReadDeadline(time.Now().Add(peerTime))
	_, err := io.ReadFull(conn, ask[:])
	mode := Mode(ask[0])
	if err != nil || !slices.Contains([]Mode{Plain, WithoutPolicy, ReplacePolicy, ConfirmAdmission}, mode) {
		return
	}
	if o, err := Send(ctx, daemon, mode); err == nil {
		_ = conn.SetWriteDeadline(time.Now().Add(peerTime))
		_ = json.NewEncoder(conn).Encode(o) // The client reports a missing answer.
	}
}

// ErrNoSocket means that a process takes no requests. It may still be starting.
var ErrNoSocket = errors.New("the process does not accept reload requests")

// Ask makes the daemon with a process id reload, and waits for the outcome.
func Ask(ctx context.Context, pid int, mode Mode) (o Outcome, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socketOf(pid))
	if err != nil {
		return o, ErrNoSocket
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer conn.Close()
	if peer, err := PeerPID(conn); err != nil || peer != pid { // Anybody can take an abstract name.
		return o, ErrNoSocket
	}
	if _, err = conn.Write([]byte{byte(mode)}); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxOutcome)).Decode(&o)
	}
	switch {
	case err == nil:
		return o, nil
	case ctx.Err() != nil:
		return Outcome{}, context.Cause(ctx)
	}
	return Outcome{}, fmt.Errorf("process %d did not respond; either it is stopping, or this command needs sudo", pid)
}

// PeerPID returns the process at the other end of a Unix socket.
func PeerPID(conn net.Conn) (int, error) { return askPeer(conn, linux.PeerPID) }

func askPeer[T any](conn net.Conn, ask func(fd int) (T, error)) (answer T, err error) {
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return answer, err
	}
	if closed := raw.Control(func(fd uintptr) { answer, err = ask(int(fd)) }); closed != nil {
		return answer, closed
	}
	return answer, err
}

// WatchHangups returns a channel with each SIGHUP. The caller calls stop.
func WatchHangups() (signals chan os.Signal, stop func()) {
	signals = make(chan os.Signal, 1) // One pending signal stands for any number.
	signal.Notify(signals, syscall.SIGHUP)
	return signals, func() { signal.Stop(signals) }
}
