//go:build system

package systemtest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
	"dominion/internal/testing/fleettest/wait"
)

// cable carries connections to an address until a test pulls it.
type cable struct {
	net.Listener
	pulled atomic.Bool
}

func newCable(t *testing.T, to string) *cable {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	c := &cable{Listener: ln}
	carry := func(from, to net.Conn) {
		defer context.AfterFunc(t.Context(), func() { from.Close() })()
		for buf := make([]byte, 32<<10); ; {
			n, err := from.Read(buf)
			for c.pulled.Load() && t.Context().Err() == nil {
				time.Sleep(100 * time.Millisecond)
			}
			if to.Write(buf[:n]); err != nil {
				to.Close()
				return
			}
		}
	}
	go func() {
		for near, err := ln.Accept(); err == nil; near, err = ln.Accept() {
			if far, err := net.Dial("tcp", to); err == nil {
				go carry(near, far)
				go carry(far, near)
			} else {
				near.Close()
			}
		}
	}()
	return c
}

// seenBetween checks when a machine that is away was last seen, and returns that.
func (s *site) seenBetween(name string, from, to time.Time) int64 {
	s.t.Helper()
	m := s.machine(name)
	if m.Connected || m.LastSeenMs < from.UnixMilli() || m.LastSeenMs > to.UnixMilli() || m.SinceMs != m.LastSeenMs {
		s.t.Errorf("%v; want it last seen between %d and %d", m, from.UnixMilli(), to.UnixMilli())
	}
	return m.LastSeenMs
}

func TestFleetLastSeen(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	stops, crashes, stays, stays2 := s.minion("m01"), s.minion("m02"), s.minion("m03"), s.minion("m04")
	s.await(4)
	from := time.Now()
	stops.stop()
	crashes.kill()
	s.await(2)
	seen := time.UnixMilli(s.seenBetween("m01", from, time.Now()))
	s.seenBetween("m02", from, time.Now())
	s.root.do("minions --offline").prints("m01", "m02").lacks("m03")
	s.root.do("minions --state connected --state " + s.state).prints("m03").lacks("m01")
	s.root.run("minions", "--state", "gone").exits(2).tells("online, offline, unknown or cloned")
	s.root.run("minions", "--where", `state == "lost"`).exits(2).tells("--offline")

	from = time.Now()
	s.overlord.stop()
	to := time.Now()
	stays.kill()
	s.up()
	s.await(1)
	s.seenBetween("m01", seen, seen)
	s.seenBetween("m03", from, to)
	s.root.run("run", "m01,m02", "--", "true").exits(3).tells("offline since ", seen.UTC().Format("15:04 UTC")+" (agent stopped)", "(connection lost)")

	// While it has sessions, the overlord notes now and then that it lives.
	from = time.Now()
	s.until("the overlord has noted that it lives", func() bool {
		time.Sleep(time.Second)
		out, _ := exec.Command("sqlite3", "-readonly", filepath.Join(s.state, "store.db"), "SELECT value FROM meta WHERE name = 'alive_ms'").Output()
		return string(out) > fmt.Sprint(from.Add(2*time.Second).UnixMilli())
	})
	wait.Promise(t, "the age of last seen after a kill", time.Since(from), 30*time.Second)
	s.overlord.kill()
	killed := time.Now()
	stays2.kill()
	s.up()
	s.seenBetween("m04", from, killed)
	s.seenBetween("m03", seen, to)
}

func TestFleetClones(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	s.away("m01")
	state := filepath.Join(s.dir, "m02")
	if out, err := exec.Command("cp", "-a", filepath.Join(s.dir, "m01"), state).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	// A machine whose old connection hangs is no clone.
	line := newCable(t, s.address)
	first := s.agent("m01", "--overlord", line.Addr().String())
	s.await(1)
	address := s.machine("m01").Address
	line.pulled.Store(true)
	first.kill()
	s.minion("m01")
	s.until("it has a new session", func() bool { return s.machine("m01").Address != address })
	s.root.do("run m01 -- sleep 1")
	s.root.do("status").lacks("CLONED")

	address, began := s.machine("m01").Address, time.Now()
	clone := s.minion("m02", "--name", "m01")
	s.root.sees("events --open", "cloned")
	wait.Promise(t, "finding a clone", time.Since(began), time.Minute)
	s.root.do("minions --state cloned").prints("at " + address + " and " + s.machine("m01").Address)
	s.root.do("status").prints("CLONED")
	s.root.ends(3, "inventory m01").tells("two machines use this name")
	s.root.run("run", "m01", "--", "true").exits(3).tells("--new-identity")
	s.root.run("minion", "reset", "--state", state).exits(1).tells("stop it")
	clone.stop()
	s.overlord.stop()
	s.up()
	s.root.run("run", "m01", "--", "true").exits(3).tells("two machines")
	s.root.do("minion reset --state " + state)
	s.minion("m02")
	s.root.sees("events", "no longer used by a second machine")
	s.root.do("run m01,m02 -- true")
	s.root.do("audit verify --fleet")
}

func TestFleetAgentOnAFullDisk(t *testing.T) {
	t.Parallel()
	s, disk := startSite(t, program.Today(t), 0), smalldisk.New(t, "4m")
	s.minion("m01", "--state", filepath.Join(disk, "m"))
	s.await(1)
	fill := filepath.Join(disk, "fill")
	if err := os.WriteFile(fill, make([]byte, 4<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fill the disk: %v", err)
	}
	c, _ := s.conn.Target("m01", client.Options{})
	for i := range night.Or(600, 1000) {
		job, err := c.Call(t.Context(), "command.run", map[string]any{"argv": []string{"echo", "some text"}})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := job.ByMachine(); err != nil || got["m01"].Code != call.OK {
			t.Fatalf("order %d: %v, %v", i, got, err)
		}
		job.Close()
	}
	s.root.sees("events m01 --open", "is full")
	s.root.do("run m01 -- rm " + fill)
	s.root.do("audit verify --fleet")
}
