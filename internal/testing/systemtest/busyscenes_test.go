//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/trust/pki"
	rt "dominion/internal/trust/roster/rostertest"
)

// These are the scenes of TestFleetBusyPeerLosesNothing. Where a command causes the call, it gets only one try.

// deliverState sends schedules, rules and the limits of a policy down, and gets runs and events back.
func (b *busyTree) deliverState() {
	top, low := b.top, b.low
	top.root.do("schedule set ping low-1 --every 10s test.ping")
	top.root.do("rule set * always --when true --every 1s")
	top.root.sees("events low-1 --open", "always")

	alice := top.login("alice")
	alice.run(low.orders("ping", "low-1")...).exits(0)
	top.root.sees("schedule show ping", "1 ok")

	// A site with an open job from above has its parent review the job after a change of labels.
	timed := alice.do("run --delegate low-1 --at +2h -- true").word()
	low.until("low-1 keeps the order", func() bool { return low.keepsTimed("low-1", timed) })
	low.root.do("label set low-1 env=test")
	low.root.do("label remove low-1 env")
	top.root.do("job cancel " + timed)

	// The restart brings a new session, on which the new limits are refused once.
	b.awaitRepetitions()
	top.overlord.stop()
	top.write("overlord/policy.yaml", `- {operators: '*', methods: '*', targets: '*', when: 'count <= 2'}`)
	top.up()
	low.until("low has the top's policy", func() bool {
		return strings.Contains(alice.run(low.orders("whoami")...).out.String(), "count <= 2")
	})
}

// askAndFetch asks the sub-overlord about its machine, and sends streams, files and a roster through it.
func (b *busyTree) askAndFetch() {
	top, low := b.top, b.low
	top.root.do("ping --delegate low-1")
	top.root.do("call --delegate low-1 test.ping --batch 1 --healthy-for 1s")
	top.root.do("run --delegate low-1 -- seq 100000").prints("88888")
	low.root.do("group set db low-1")
	top.settle()
	top.root.do("call --delegate @db agent.inventory").prints("low-1", "stored: true")
	top.root.do("inventory --delegate low-1 users root").prints("low-1")

	alice := top.loginPerson("alice")
	alice.do("connect --delegate low-1:" + echoServer(b.t)).prints("hello").tells("in the audit log of overlord/low")

	content := strings.Repeat("too large to travel inside an order\n", 10_000)
	top.root.do("copy --delegate", top.write("source", content), "low-1:"+low.dir+"/copied")
	low.fileHas("copied", content)

	top.shell("mkdir -p overlord/perceus; echo kernel >overlord/perceus/image")
	node := low.user("node", bootNode(b.t, low.state, low.address, low.pin, "52:54:00:00:00:01"))
	node.binary = filepath.Join(low.dir, "getfile")
	noError(b.t, os.Symlink(low.binary, node.binary))
	node.do("image")
	low.fileHas("image", "kernel\n")

	first := top.publish(rt.First(top.pin, openLine))
	alice.do("roster adopt --delegate low-1")
	alice.do("roster status").prints("low-1 (1): version 1")
	top.publish(rt.Next(first, "teams", "{ops: alice}"))
	alice.sees("roster status", "low-1 (1): version 2")
	alice.do("call --delegate low-1 test.ping")
}

// interruptJobs has jobs that are cancelled, lose their overlord, or end late.
func (b *busyTree) interruptJobs() {
	top, low := b.top, b.low
	orderForLater := func() string {
		job := top.root.do("run --delegate low-1 --at +2h -- true").word()
		low.until("low-1 keeps the order", func() bool { return low.keepsTimed("low-1", job) })
		return job
	}

	// A frozen agent repeats nothing, so its first reports must have arrived.
	top.root.do("call --delegate low-1 agent.inventory")
	low.root.sees("minions --where has(facts.os)", "low-1")
	b.awaitRepetitions()

	b.agent.signal(syscall.SIGSTOP)
	late := top.root.ends(3, "run --delegate low-1 --timeout 5s -o json -- true").account("low-1").Job
	b.agent.signal(syscall.SIGCONT)
	low.root.sees("job results -o json "+late, `"late"`)
	top.root.run("job", "results", "-o", "json", late).prints(`"late"`)

	stopped := orderForLater()
	top.root.do("job cancel " + stopped)
	low.awaitDrop("low-1", stopped)

	ran := low.ledger("ran")
	running := top.root.do("run --delegate low-1 --async --shell --", "echo begun; "+ran.held()).word()
	low.until("the command runs", func() bool { return len(ran.lines()) == 1 })
	missed := orderForLater()
	top.root.ends(3, "job results "+running).prints("begun")

	b.awaitRepetitions()
	low.overlord.kill()
	ran.release()
	top.root.do("job cancel --no-wait " + missed)
	low.up()
	low.awaitDrop("low-1", missed)
	top.root.do("job watch " + running).prints("done")
	ran.once(1)
}

// serveMachine has a machine with a module of its own, cluster data and a Func face.
func (b *busyTree) serveMachine() {
	top := b.top
	face, confd := freeport.Address(b.t, "tcp"), freeport.Address(b.t, "udp")
	top.shell("mkdir -m 700 acl modules")
	top.write("acl/site.acl", "operator/alice = test.*\n")
	config := fmt.Sprintf("listen: %q\nconfd: {listen: %q}\n", face, confd) +
		fmt.Sprintf("func: {enabled: true, acl_dir: %s/acl}\nmodules_dir: %[1]s/modules\n", top.dir)
	top.minion("m01", "--config", top.write("m01.yaml", config+cheapInventory()))
	top.await(2)

	top.module(top.dir+"/modules", "hello", shellModule("hello", "", `echo '{"text": "hi"}'`))
	top.calls("hello.do")

	// The agent asks whether it is diskless. The result of this dry run depends on the host's logind.
	list := top.write("reboot.yaml", "[{call: reboot.now, with: {wait: true}}, {call: test.ping}]")
	top.root.run("steps", list, "m01", "--dry-run").prints("step 2 of 2")

	top.root.do("cluster set-master m01")
	cluster := quorum{site: top}
	cluster.serving("m01")

	alice := top.login("alice")
	login := filepath.Join(alice.home, ".config/dominion/alice")
	runTool(b.t, "python3", "-c", funcPython+"s.test.add(1, 2)", face, "m01", login)
	top.root.sees("audit list --action func.call", "called test.add")

	// Only a query can bring the result of a call whose session is lost.
	ran := top.ledger("ran")
	job := top.root.do("run m01 --async --shell --", ran.held()).word()
	top.until("the command runs", func() bool { return len(ran.lines()) == 1 })
	b.awaitRepetitions()
	top.overlord.kill()
	ran.release()
	top.up()
	top.root.do("job watch " + job).within(busyPause).prints("done")
}

// changeIdentities grants, renames, revokes and renews certificates.
func (b *busyTree) changeIdentities() {
	top, low := b.top, b.low
	address := freeport.Address(b.t, "tcp")
	dialled := top.minion("m01", "--listen", address)
	low.sub(top, "lowest")
	top.await(2)
	b.awaitRepetitions()

	top.root.do("minions rename --delegate low-1 low-2").tells("low-1 is now low-2")
	low.root.do("cert revoke low-2")
	newest := top.status().RevocationNumber
	top.until("m01 has the revocation", func() bool {
		number, _ := top.revocations("m01")
		return number > 0 && number >= newest
	})

	// The site must learn from the top that an offline machine has not moved.
	gone := low.minion("low-3")
	low.until("low-3 is connected", func() bool { return low.machine("low-3").GetConnected() })
	b.awaitRepetitions()
	gone.stop()
	low.until("low-3 is offline", func() bool { return !low.machine("low-3").GetConnected() })
	low.root.do("machines remove low-3").lacks("whether the machine has moved")

	b.awaitRepetitions()
	dialled.stop()
	top.ageCertificate("m01", pki.MinionLife-day)
	dialled = top.agent("m01", "--listen", address)
	top.root.do("minions set m01 address=" + address)
	dialled.awaitSaid("certificate renewed")
	top.until("m01 has its third session", func() bool { return strings.Count(dialled.said(), "session opened") >= 3 })
	if strings.Contains(dialled.said(), "connecting again") {
		b.t.Error("m01 has closed its session; want that the overlord replaces it")
	}
	top.root.do("call m01 agent.check_connection").prints("reached: true")
}

// addSecondRoute has the site prove that a machine of the top is connected to it too.
func (b *busyTree) addSecondRoute() {
	top, low := b.top, b.low
	agent := top.minion("m01")
	top.await(2)
	top.root.do("label set m01 env=prod")
	b.awaitRepetitions()
	agent.stop()

	_, token := low.token("m01.token", "--name", "m01")
	top.minion("m01", "--overlord", low.address, "--token-file", token)
	low.root.sees("label list", "prod")
}

// ageCertificate gives a stopped machine an older certificate. Unlike a moved clock, that leaves the others valid.
func (s *site) ageCertificate(machine string, age time.Duration) {
	s.t.Helper()
	chain := s.certs(filepath.Join("..", machineCert(machine)))
	issuer := pki.Authority{Cert: chain[1], Key: s.key("ca/issuing.key")}
	template := pki.Template{Identity: pki.Identity{Role: pki.Minion, Name: machine}, PublicKey: chain[0].PublicKey}

	var err error
	chain[0], err = issuer.Sign(template, time.Now().Add(-age))
	noError(s.t, err)
	s.write(machineCert(machine), string(pki.MarshalCerts(chain...)))
}

// restoreOverlords restores both overlords, so that only the machine knows of a revocation.
func (b *busyTree) restoreOverlords() {
	top, low := b.top, b.low
	bob := top.login("bob")
	top.root.do("backup backup.tar.gz")
	low.root.do("backup backup.tar.gz")
	top.root.do("cert revoke operator/bob")
	b.agent.awaitSaid(`"number":1`)
	top.root.do("run --delegate low-1 -- true")

	// A new session shows the machine a checkpoint that the backup lacks.
	b.awaitRepetitions()
	b.agent.stop()
	low.await(0)
	b.agent = low.minion("low-1")
	low.await(1)
	top.root.do("run --delegate low-1 -- true")

	// The agent outlives the restore, so it does not send its facts again by itself.
	top.root.do("call --delegate low-1 facts.all")
	b.awaitRepetitions()
	b.agent.signal(syscall.SIGSTOP)
	low.lose()
	top.lose()
	for _, s := range []*site{top, low} {
		s.restore().exits(0)
		s.up()
	}
	b.agent.signal(syscall.SIGCONT)
	top.root.sees("recover", "operator/bob")
	low.until("low-1 is known to refuse orders", func() bool {
		return strings.Contains(low.machine("low-1").GetProblem(), "audit log")
	})

	top.root.do("recover --confirm")
	_, token := top.token("recovery", "--role", "overlord", "--name", "low")
	low.root.do("recover --confirm --token-file " + token)
	top.root.do("run --delegate low-1 -- true")
	bob.ends(1, "token list").tells("revoked")
}
