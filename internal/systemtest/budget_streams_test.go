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
	"dominion/internal/await"
	"dominion/internal/fleettest/budget"
	"dominion/internal/fleettest/freeport"
	"dominion/internal/fleettest/program"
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
	return median(took)
}

// TestBudgetsForward: 1 GiB each way through dominion forward, and through ssh -L without Dominion.
func TestBudgetsForward(t *testing.T) {
	s := startSite(t, program.Today(t), 1)
	port := bulkServer(t)
	alice := s.login("alice")
	alice.hang = 10 * time.Minute // One command serves all rounds.
	_, forward := alice.forward("m01:" + port)
	ssh := freeport.Address(t, "tcp")
	s.process("ssh", "ssh", "-F", s.write("ssh_config", s.sshd()), "-o", "StrictHostKeyChecking=accept-new", "-N", "-L", ssh+":127.0.0.1:"+port, "127.0.0.1")
	s.until("ssh listens", func() bool {
		c, err := net.Dial("tcp", ssh)
		return err == nil && c.Close() == nil
	})
	idle := s.pings(func(n int) bool { return n == 50 })
	transfer(t, forward, 1, 1)
	before := memory(t, s.overlord.pid(), "VmRSS")
	for way, up := range map[string]int{"to": 16, "from": 0} {
		var ours, theirs []time.Duration
		for range 5 { // in turns, because the machine's speed drifts
			ours, theirs = append(ours, transfer(t, forward, up, 16-up)), append(theirs, transfer(t, ssh, up, 16-up))
		}
		within(t, "1 GiB "+way+" the machine, against plain ssh, median of 5", median(ours), median(theirs))
	}
	after := memory(t, s.overlord.pid(), "VmRSS")
	t.Logf("memory of the overlord: %d KiB before, %d KiB after 10 GiB", before>>10, after>>10)
	if after > before+16<<20 { // a small heap may hold that much garbage: see package tuning
		t.Error("the memory of the overlord has grown by more than 16 MiB")
	}

	over, busy := make(chan struct{}), make(chan time.Duration)
	go func() { busy <- s.pings(func(int) bool { return await.Closed(over) }) }()
	endPings := sync.OnceValue(func() time.Duration { close(over); return <-busy })
	defer endPings() // Pings that outlast a failed test would end the whole run.
	transfer(t, forward, 8, 8)
	budget.CheckTime(t, "an order meanwhile, on top of an idle one, median", (endPings()-idle).Seconds()*1000, 10, 0, "ms")
}

// TestBudgetsKeystroke: a key's way from the command's input to a program on the machine, and back.
func TestBudgetsKeystroke(t *testing.T) {
	s := startSite(t, program.Today(t), 1)
	cmd := exec.CommandContext(t.Context(), s.binary, "run", "-t", "m01", "--shell", "--", "stty raw -echo; printf x; exec cat")
	cmd.Env = s.login("alice").env
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	noError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	key := []byte{0}
	out.Read(key)
	var took []time.Duration
	for range 500 {
		began := time.Now()
		in.Write(key)
		_, err := out.Read(key)
		noError(t, err)
		took = append(took, time.Since(began))
		time.Sleep(2 * time.Millisecond) // as between keys, all processes fall asleep
	}
	within(t, "a key and its echo, median of 500", median(took), time.Millisecond)
}

// TestBudgetsPlaybook: 30 tasks on 20 machines. The order of the runs cancels a drift of the machine's speed. It has
// no bound: most of the time is ssh's, with the user's own algorithms.
func TestBudgetsPlaybook(t *testing.T) {
	plain, tunnel := comparePlaybook(t, 20, "tunnel", "plain", "plain", "tunnel")
	fmt.Printf("measured: a playbook, mean of 2: %.1f s through ssh-config, %.1f s with plain ssh\n",
		tunnel.Seconds()/2, plain.Seconds()/2)
}
