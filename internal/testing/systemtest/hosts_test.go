//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
)

// pair are two hosts of one overlord with one store, of which one is active.
type pair struct {
	t       *testing.T
	hosts   [2]*site
	server  *pgtest.Server
	active  int
	alice   *user // somewhere else
	names   []string
	restart [2][]string // flags
}

func newPair(t *testing.T, binary string, minions int, env ...string) *pair {
	t.Helper()
	server := pgtest.New(t)
	url := server.Database()
	a, b := newSite(t, binary, env...), newSite(t, binary, env...)
	a.up("--store", url, "--autosign", "m*")
	p := &pair{t: t, hosts: [2]*site{a, b}, restart: [2][]string{{"--store", url, "--autosign", "m*"}, {"--store", url, "--autosign", "m*"}}}
	p.server = server
	token := a.write("token", a.root.run("token", "create", "--role", "overlord", "--name", "overlord").exits(0).out.String())
	b.launch(append(slices.Clone(p.restart[1]), "--join", a.address, "--pin", a.pin, "--token-file", token)...)
	b.overlord.awaitSaid("standing by")
	b.address = p.addressOf(b)
	b.pin = a.pin
	for i := range minions {
		name := fmt.Sprintf("m%02d", i+1)
		p.names = append(p.names, name)
		a.minion(name, "--overlord", b.address)
	}
	a.await(minions)
	p.alice = a.user("alice")
	invitation := a.root.run("operator", "add", "alice").exits(0).out.String()
	p.alice.run("login", "alice", "--overlord", a.address+","+b.address, "--pin", a.pin, "--token-file", a.write("invitation", invitation)).exits(0)
	return p
}

func (p *pair) addressOf(s *site) string {
	p.t.Helper()
	b, err := os.ReadFile(filepath.Join(s.state, "address"))
	if err != nil {
		p.t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// connected waits until the active host has all minions.
func (p *pair) connected() {
	p.t.Helper()
	want := fmt.Sprintf("%d connected", len(p.names))
	wait.Until(p.t, "all are connected", func() bool { return strings.Contains(p.alice.run("status").out.String(), want) })
}

// kill ends the active host in the middle of a job whose command takes 2 s, and says how long
// the job took from then on. The host is back, and stands by, when it returns.
func (p *pair) kill(ledger string, flags ...string) time.Duration {
	p.t.Helper()
	minions := len(p.names)
	l := p.hosts[0].ledger(ledger)
	order := append([]string{"run", "*", "--shell", "-o", "json", "--yes-count", fmt.Sprint(minions)}, flags...)
	job := p.alice.start(append(order, "--", l.command(2))...)
	wait.Until(p.t, "half of them run it", func() bool { return len(l.lines()) >= minions/2 })
	dead := p.hosts[p.active]
	dead.overlord.kill()
	from := time.Now()
	id := job.exits(0).account(p.names...).Job
	took := time.Since(from).Round(time.Millisecond)
	l.once(minions)
	p.alice.run("audit", "verify").exits(0)
	p.alice.run("job", "show", id).exits(0).prints("done")
	dead.launch(p.restart[p.active]...)
	p.active = 1 - p.active
	dead.overlord.awaitSaid("standing by")
	p.connected()
	return took
}

// sleep stops the active host in the middle of a job, says when the other was active, and
// wakes the first one after that job's end: it writes nothing.
func (p *pair) sleep() time.Duration {
	p.t.Helper()
	asleep := p.hosts[p.active]
	ready := fmt.Sprintf("with %d machines ready", len(p.names))
	wait.Until(p.t, "all could change over", func() bool {
		return strings.Contains(p.hosts[1-p.active].root.run("status").err.String(), ready)
	})
	job := p.alice.start("call", "*", "test.sleep", "3", "-o", "json")
	p.hosts[0].until("the job was taken", func() bool { return strings.Contains(p.alice.run("job", "list").out.String(), "test.sleep") })
	other := p.hosts[1-p.active].overlord
	before := strings.Count(other.said(), "overlord ready")
	asleep.overlord.signal(syscall.SIGSTOP)
	from := time.Now()
	wait.Until(p.t, "the other takes over", func() bool { return strings.Count(other.said(), "overlord ready") > before })
	took := time.Since(from).Round(time.Millisecond)
	job.exits(0).account(p.names...) // before it wakes
	asleep.overlord.signal(syscall.SIGCONT)
	asleep.overlord.awaitSaid("another host of this overlord has taken over")
	p.alice.run("call", "*", "test.ping", "-o", "json").exits(0).account(p.names...)
	p.alice.run("audit", "verify").exits(0)
	return took
}

// The active host is killed in the middle of a job: the other completes it within 15 s,
// nothing runs twice, and there is one log.
func TestFleetTwoHosts(t *testing.T) {
	t.Parallel()
	minions, rounds := 6, night.Or(1, 3)
	if s := os.Getenv("DOMINION_TAKEOVERS"); s != "" { // ten, with 50 machines
		rounds, _ = strconv.Atoi(s)
		minions = 50
	}
	p := newPair(t, program.Today(t), minions)
	p.hosts[1].root.run("status").exits(1).tells("this host of overlord/overlord stands by, with ", "another overlord uses the store")
	var took []time.Duration
	for round := range rounds {
		ledger := fmt.Sprintf("round%d", round)
		if round%2 == 1 { // in stages, of which the second is the other host's
			p.kill(ledger, "--batch", "50%")
			continue
		}
		took = append(took, p.kill(ledger))
	}
	slices.Sort(took)
	t.Logf("%d machines: from the kill to the end of the job, whose command takes 2 s: median %s, most %s", minions, took[len(took)/2], took[len(took)-1])
	wait.Promise(t, "a job ends after the active host was killed", took[len(took)-1], 15*time.Second)

	if p.active == 1 { // what needs the root's key waits for its host
		const there = "the root key is on the host that this one joined"
		p.alice.run("operator", "add", "bob").exits(1).tells(there)
		p.alice.run("status").prints("root key", "on the host that this one joined")
	}

	// The active one sleeps, and wakes when the other has taken over.
	t.Logf("the other was active %s after the first one fell asleep", p.sleep())
}

// A sub-overlord knows both hosts of its parent. It goes over to the one that takes over, with
// the order that it carries out; the map is there for the next one.
func TestFleetTwoHostsAbove(t *testing.T) {
	t.Parallel()
	p := newPair(t, program.Today(t), 1)
	_, token := p.hosts[0].token("low.sub", "--role", "overlord", "--name", "low")
	low, flags := p.hosts[0].below("low", "--token-file", token)
	low.up(append(flags, "--parent", p.hosts[1].address+","+p.hosts[0].address)...) // the first one stands by
	low.minion("low-1")
	low.await(1)
	all := []string{"low", "low-1", "m01"}
	p.hosts[0].until("low is connected", func() bool { m := p.hosts[0].machine("low"); return m != nil && m.Connected })
	p.alice.run("map", "build").exits(0)
	for _, round := range []string{"there", "back"} {
		dead, other := p.hosts[p.active], p.hosts[1-p.active]
		wait.Until(t, "both could change over", func() bool {
			return strings.Contains(other.root.run("status").err.String(), "with 2 machines ready")
		})
		l := dead.ledger(round)
		job := p.alice.start("run", "*", "--delegate", "--shell", "-o", "json", "--", l.command(2))
		wait.Until(t, "all run it", func() bool { return len(l.lines()) == len(all) })
		dead.overlord.kill()
		job.exits(0).account(all...)
		l.once(len(all))
		p.alice.run("call", "*", "test.ping", "--delegate", "-o", "json").exits(0).account(all...)
		p.alice.run("audit", "verify").exits(0)
		low.root.run("status").exits(0).prints("overlord at " + p.hosts[1].address + "," + p.hosts[0].address + ", connected")
		dead.launch(p.restart[p.active]...)
		dead.overlord.awaitSaid("standing by")
		p.active = 1 - p.active
	}
}
