//go:build system

package systemtest_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/smalldisk"
)

// A meteredLine lies between an agent and its overlord, and counts the bytes that the agent gets.
type meteredLine struct {
	address  string
	received atomic.Int64
	limit    int64
	isFull   chan struct{} // isFull is closed at the limit, where the line stops.
	cut      func()        // cut ends the connection that has stopped. Later ones have no limit.
}

func newMeteredLine(t *testing.T, overlord string, limit int64) *meteredLine {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	isCut := make(chan struct{})
	l := &meteredLine{address: listener.Addr().String(), limit: limit, isFull: make(chan struct{})}
	l.cut = sync.OnceFunc(func() { close(isCut) })
	t.Cleanup(func() {
		listener.Close()
		l.cut()
	})

	go func() { // The connections end with the test's processes.
		for {
			agent, err := listener.Accept()
			if err != nil {
				return
			}
			go l.forward(agent, overlord, isCut)
		}
	}()
	return l
}

func (l *meteredLine) forward(agent net.Conn, address string, isCut <-chan struct{}) {
	defer agent.Close()
	overlord, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer overlord.Close()
	go func() {
		io.Copy(overlord, agent)
		overlord.Close()
	}()

	for buf := make([]byte, 64<<10); ; {
		n, err := overlord.Read(buf)
		if total := l.received.Add(int64(n)); total >= l.limit && total-int64(n) < l.limit {
			close(l.isFull)
			<-isCut
			return
		}
		if _, lost := agent.Write(buf[:n]); err != nil || lost != nil {
			return
		}
	}
}

// The trouble comes when three quarters of the file have passed. A new start would fetch them again.
func TestFleetLargeCopyResumes(t *testing.T) {
	t.Parallel()
	size, smallState := night.Or[int64](16<<20, 1<<30), night.Or("10m", "100m")
	s := startSite(t, program.Today(t), 0)
	source := filepath.Join(s.dir, "big")
	want := image(t, source, size, false)

	for i, tt := range []struct {
		trouble string
		disks
		passes int64
	}{
		{"cut", disks{hasRoom: true, hasUnnamed: true}, 1},
		{"kill", disks{hasRoom: true, hasUnnamed: true}, 1},
		{"kill", disks{hasRoom: true}, 1},
		{"cut", disks{hasUnnamed: true}, 1},
		{"cut", disks{}, 2},
	} {
		t.Run(fmt.Sprint(tt.trouble, ",", tt.disks), func(t *testing.T) {
			own := *s
			own.t = t
			name, state, destination := fmt.Sprintf("m%02d", i+1), t.TempDir()+"/state", t.TempDir()+"/big"
			if !tt.hasRoom {
				state = smalldisk.New(t, smallState)
			}
			if !tt.hasUnnamed {
				own.refuseUnnamedFiles()
			}
			line := newMeteredLine(t, s.address, tt.passes*size-size/4)
			startAgent := func() *daemon {
				agent := own.agent(name, "--overlord", line.address, "--state", state)
				own.until(name+" is connected", func() bool { return own.machine(name).GetConnected() })
				return agent
			}
			agent, root := startAgent(), own.user("root", "DOMINION_STATE="+s.state)
			root.hang = night.Or(hang, 5*hang)

			c := root.start("copy", source, name+":"+destination)
			select {
			case <-line.isFull:
			case <-c.done:
				t.Fatalf("the copy ends before the trouble: %s%s", c.out, c.err)
			}
			if tt.trouble == "kill" {
				agent.kill()
				line.cut()
				own.until(name+" is offline", func() bool { return !own.machine(name).GetConnected() })
				agent = startAgent()
				c.exits(3)
				c = root.start("copy", source, name+":"+destination)
			}
			line.cut()
			c.exits(0).prints("changed: true")

			if got, _ := sumOf(t, destination); got != want {
				t.Error("the machine has other bytes")
			}
			got, least := line.received.Load(), tt.passes*size
			t.Logf("the agent has received %d bytes for a file of %d", got, size)
			most := least + size/100 + 10<<20 // These are for TLS, and for a window of up to 8 MiB that was on its way.
			if got < least || got > most {
				t.Errorf("want %d to %d bytes", least, most)
			}
			if beside, _ := os.ReadDir(filepath.Dir(destination)); len(beside) != 1 {
				t.Errorf("the destination's folder has %v", beside)
			}
			agent.stop()
		})
	}
}
