//go:build linux

package reload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"sync"
	"syscall"
	"testing"
)

// serve takes requests for this process until the test ends, and returns the daemon's channel.
func serve(t *testing.T) <-chan os.Signal {
	t.Helper()
	ln, err := Listen()
	if err != nil {
		t.Fatal(err)
	}

	daemon := make(chan os.Signal)
	var server sync.WaitGroup
	server.Go(func() { Serve(t.Context(), ln, daemon) })
	t.Cleanup(server.Wait)
	return daemon
}

func TestAskBringsBackTheDaemonsOutcome(t *testing.T) {
	daemon := serve(t)
	for _, mode := range []Mode{Plain, WithoutPolicy, ReplacePolicy, ConfirmAdmission} {
		go func() {
			s := <-daemon
			Answer(s, Outcome{Refused: []string{"policy.yaml"}, Warnings: []string{fmt.Sprint(ModeOf(s))}})
		}()

		want := Outcome{Refused: []string{"policy.yaml"}, Warnings: []string{fmt.Sprint(mode)}}
		if got, err := Ask(t.Context(), os.Getpid(), mode); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Ask = %v, %v; want %v", got, err, want)
		}
	}
}

func TestAskStopsWaitingWithItsContext(t *testing.T) {
	daemon, cause := serve(t), errors.New("interrupted")
	ctx, cancel := context.WithCancelCause(t.Context())
	go func() {
		<-daemon
		cancel(cause)
	}()

	if _, err := Ask(ctx, os.Getpid(), Plain); !errors.Is(err, cause) {
		t.Errorf("Ask = %v; want the cause", err)
	}
}

func TestAskTrustsNoSocketOfAnotherProcess(t *testing.T) {
	other := -os.Getpid() // No daemon and no other test has this name.
	ln, err := net.Listen("unix", socketOf(other))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			conn.Close()
		}
	}()

	if _, err := Ask(t.Context(), other, Plain); !errors.Is(err, ErrNoSocket) {
		t.Errorf("Ask = %v; want ErrNoSocket", err)
	}
}

func TestPlainSignalKeepsThePolicy(t *testing.T) {
	Answer(syscall.SIGHUP, Outcome{}) // Nobody waits for this, so it must not block.
	if ModeOf(syscall.SIGHUP) != Plain {
		t.Error("SIGHUP drops the policy")
	}
}

func TestHangups(t *testing.T) {
	signals, stop := WatchHangups()
	defer stop()
	if err := syscall.Kill(syscall.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if s := <-signals; s != syscall.SIGHUP {
		t.Errorf("the daemon got %v", s)
	}
}
