//go:build system && bench

package systemtest_test

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"sync"
	"testing"
	"time"

	"dominion/client"
	"dominion/internal/sys/await"
	"dominion/internal/testing/fleettest/budget"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

func sendZeros(w io.Writer, size int) {
	for buf := make([]byte, 256<<10); size > 0; size -= len(buf) {
		w.Write(buf)
	}
}

func discard(r io.Reader) (total int) {
	buf := make([]byte, 256<<10)
	for n, err := r.Read(buf); err == nil; n, err = r.Read(buf) {
		total += n
	}
	return total
}

// bulkServer takes a byte that says how many 64 MiB to send, and then any input. It answers the input's
// size in the same unit.
func bulkServer(t *testing.T) string {
	return tcpServer(t, func(c *net.TCPConn) {
		units := []byte{0}
		c.Read(units)
		sendZeros(c, int(units[0])<<26)
		c.Write(make([]byte, discard(c)>>26))
	})
}

// transfer moves so many 64 MiB to and from a bulkServer, and returns the time.
func transfer(t *testing.T, address string, up, down int) time.Duration {
	began := time.Now()
	c, err := net.Dial("tcp", address)
	noError(t, err)
	defer c.Close()
	c.Write([]byte{byte(down)})
	go func() { sendZeros(c, up<<26); c.(*net.TCPConn).CloseWrite() }()
	if got := discard(c); got != down<<26+up {
		t.Fatalf("%d bytes came from %s; want %d", got, address, down<<26+up)
	}
	return time.Since(began)
}

// pings calls test.ping on m01 until done, and returns the median time.
func (s *site) pings(done func(n int) bool) time.Duration {
	c, _ := s.conn.Target("m01", client.Options{})
	var took []time.Duration
	for len(took) == 0 || !done(len(took)) {
		began := time.Now()
		job, err := c.Call(s.t.Context(), "test.ping", nil)
		if err == nil {
			_, err = job.Groups()
		}
		if err != nil {
			s.t.Error(err)
		}
		took = append(took, time.Since(began))
		time.Sleep(20 * time.Millisecond)
	}
	return budget.Median(took)
}

// The same bytes go each way through dominion forward, and through ssh -L without Dominion.
func TestBenchForward(t *testing.T) {
	s := startSite(t, program.Today(t), 1)
	port := bulkServer(t)
	alice := s.login("alice")
	alice.hang = 10 * time.Minute // One command serves all rounds.
	_, forward := alice.forward("m01:" + port)
	ssh := freeport.Address(t, "tcp")
	s.process("ssh", "ssh", "-F", s.write("ssh_config", s.sshd()), "-o", "StrictHostKeyChecking=accept-new",
		"-N", "-L", ssh+":127.0.0.1:"+port, "127.0.0.1")
	s.until("ssh listens", func() bool {
		c, err := net.Dial("tcp", ssh)
		return err == nil && c.Close() == nil
	})
	idle := s.pings(func(n int) bool { return n == 50 })
	transfer(t, forward, 1, 1)
	before := memory(t, s.overlord.pid(), "VmRSS")

	units := budget.Size(4, 1)
	for i, direction := range []string{"from", "to"} {
		up := i * units
		took := budget.Alternate(3, 2, func(way int) time.Duration {
			return transfer(t, []string{forward, ssh}[way], up, units-up)
		})
		work := fmt.Sprintf("`forward` of %d MiB %s a machine", 64*units, direction)
		budget.Peers.Compare(t, work, took[0], "`ssh -L`", took[1], 1)
	}
	// A small heap may hold 16 MiB of garbage: see package tuning.
	grown := memory(t, s.overlord.pid(), "VmRSS") - before
	budget.Transfers.Bytes(t, "growth of the overlord's memory in all rounds of `forward`", grown, 16<<20)

	over, busy := make(chan struct{}), make(chan time.Duration)
	go func() { busy <- s.pings(func(int) bool { return await.Closed(over) }) }()
	endPings := sync.OnceValue(func() time.Duration { close(over); return <-busy })
	defer endPings() // Pings that outlast a failed test would end the whole run.
	transfer(t, forward, units, units)
	budget.Transfers.ExtraTime(t, "extra time of an order beside a busy `forward`", endPings(), idle, 10*time.Millisecond)
}

// A key goes from the command's input to a program on the machine, and back.
func TestBenchKeystroke(t *testing.T) {
	s := startSite(t, program.Today(t), 1)
	cmd := exec.CommandContext(t.Context(), s.binary, "run", "-t", "m01", "--shell", "--",
		"stty raw -echo; printf x; exec cat")
	cmd.Env = s.login("alice").env
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	noError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	key := []byte{0}
	out.Read(key)
	var took []time.Duration
	for range budget.Rounds(500) {
		began := time.Now()
		in.Write(key)
		_, err := out.Read(key)
		noError(t, err)
		took = append(took, time.Since(began))
		time.Sleep(2 * time.Millisecond) // as between keys, all processes fall asleep
	}
	budget.Transfers.Time(t, "a key and its echo in a terminal", budget.Median(took), time.Millisecond)
}

// The sequence of the runs cancels a drift of the machine's speed. There is no goal: most of the time is ssh's.
func TestScalePlaybook(t *testing.T) {
	machines := budget.Size(20, 1)
	ways := []string{"mitogen", "tunnel", "plain", "plain", "tunnel", "mitogen"}
	ways = budget.Size(ways, ways[:3])
	took := comparePlaybook(t, machines, ways...)

	runs := time.Duration(len(ways) / 3)
	work := fmt.Sprintf("Ansible by `ssh-config`, 30 tasks on %d machines (mean)", machines)
	budget.Peers.Compare(t, work, took["tunnel"]/runs, "by `ssh`", took["plain"]/runs, budget.NoGoal)
	budget.Peers.Compare(t, "the same with Mitogen (mean)", took["mitogen"]/runs, "by `ssh`, without it",
		took["plain"]/runs, budget.NoGoal)
}
