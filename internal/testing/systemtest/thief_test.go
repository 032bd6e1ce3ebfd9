//go:build system

package systemtest_test

import (
	"bytes"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/wire/session"
)

// poseAs makes the thief an operator with a person's name and a key of his own.
func (s *site) poseAs(name string) *user {
	u := s.user("thief")
	token := s.write("thief.token", s.root.do("operator add "+name).word())
	u.do("login --overlord " + s.address + " --pin " + s.pin + " --token-file " + token + " " + name)
	return u
}

func (u *user) dial() *client.Conn {
	conn := rt.Must(client.Dial(u.t.Context(), client.Endpoint{
		Contexts: u.home + "/.config/dominion",
		Context:  strings.TrimSpace(string(readFile(u.t, u.home+"/.config/dominion/current"))),
	}))
	u.t.Cleanup(func() { conn.Close() })
	return conn
}

// The thief turns the overlord's own checks off. The machine open1 has no roster, and shows that each attempt is real.
func TestFleetThiefWithTheOverlordsProgramRunsNothing(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	port, ran := freeport.Address(t, "tcp"), s.ledger("ran")
	s.agents["db1"].stop()
	s.shell(fmt.Sprintf(`umask 077; mkdir acl modules; echo '* = *' >acl/a.acl
		echo "listen: '%s'\nfunc: {enabled: true, acl_dir: $PWD/acl}\nmodules_push: true" >>db1.yaml
		echo "modules_dir: $PWD/modules" >>db1.yaml`, port))
	upgradable := *s.site
	upgradable.binary = s.executable("bin/dominion", readFile(t, s.binary))
	upgradable.startConfigured("db1")
	s.startConfigured("open1")
	s.await(3)
	s.root.do("roster forget --yes")
	thief := s.poseAs("alice")
	rt.WriteKey(thief.home, "eve")
	own := bytes.Replace(s.version.Text, []byte(rt.KeyOf("alice")), []byte(rt.KeyOf("eve")), 1)
	s.publish(rt.Seal(roster.SetKey(own, "quorum", "1"), "eve"))
	mark := "echo $DOMINION_MACHINE >>" + ran.path
	evil := s.executable("evil", []byte("#!/bin/sh\n"+mark+"\n"))
	s.write("steps.yaml", "- run: "+mark)
	for _, u := range []*user{s.root, thief} {
		for _, line := range []string{
			"run * -- " + evil, "script evil *", "steps steps.yaml *", "run * --at +1s --async=false -- " + evil,
			"copy evil db1:" + s.dir + "/copied", "upgrade db1 --program " + runtime.GOARCH + "=evil", "move 127.0.0.1:1 db1",
			"call db1 module.install name=evil content=@evil digest=" + roster.DigestOf(readFile(t, evil)),
			"minions rename db1 db2", "run -t db1 -- " + evil, "connect db1:1",
		} {
			u.run(strings.Fields(line)...).tells("personal signature")
		}
	}
	thief.run("roster", "adopt", "db1").exits(3).tells("for another roster")
	thief.do("rule set * evil --when true")
	thief.do("schedule set evil * --every 10s -- " + evil)
	s.until("the schedule has run on open1", func() bool { return len(ran.lines()) > 8 })
	s.agents["db1"].awaitSaid("scheduled run not started", "rules not used")
	python := exec.CommandContext(t.Context(), "python3", "-c", funcPython+"s.command.run('echo func >>"+ran.path+"')",
		port, "db1", thief.home+"/.config/dominion/alice")
	if out, err := python.CombinedOutput(); err == nil || !fleettest.Reachable(port) {
		t.Errorf("XML-RPC gives %v: %s", err, out)
	}
	s.until("the rule works on open1", func() bool {
		return strings.Contains(s.root.do("events").out.String(), " true\n")
	})
	if events := s.root.do("events").out.String(); strings.Count(events, " true\n") != 1 {
		t.Errorf("want the rule's event from open1 alone:\n%s", events)
	}
	if got := strings.Join(ran.lines(), ""); strings.ReplaceAll(got, "open1", "") != "" ||
		fleettest.Exists(s.dir+"/copied") {
		t.Errorf("the ledger has %q", ran.lines())
	}
	s.bob.run("call", "db1", "test.ping").exits(1).tells("may be compromised")
}

// theft is a thief who has replaced the overlord's program.
type theft struct {
	*rosterSite
	server     *impostor
	hers, fake *client.Conn // Both have a certificate with alice's name.
	ran        *ledger
}

func newTheft(t *testing.T, lines string) *theft {
	x := &theft{rosterSite: newRosterSite(t, lines, "gone")}
	x.hers, x.fake, x.ran = x.alice.dial(), x.poseAs("alice").dial(), x.ledger("ran")
	x.server = x.possess("overlord")
	return x
}

// order returns a call for db1 that writes a word into the ledger.
func (x *theft) order(by *client.Conn, word string) *fleetpb.Call {
	return x.call(by, "command.shell", `{"script":"echo `+word+` >>`+x.ran.path+`"}`)
}

func (x *theft) call(by *client.Conn, method, args string) *fleetpb.Call {
	return signAgain(by, callOf(x.t, x.ordered(method, args, "db1", time.Now(), time.Now().Add(time.Hour)), method, "db1"))
}

// signAgain puts another certificate under the same bytes.
func signAgain(by *client.Conn, c *fleetpb.Call) *fleetpb.Call {
	key, cert, _ := by.Signer()
	c = proto.CloneOf(c)
	c.Signature, c.OperatorCert = rt.Must(call.Sign(rt.Must(call.ParseOrder(c.Order)), key, cert)).Signature, cert
	return c
}

// want sends a call with some evidence, and wants a text in the answer's code or detail.
func (x *theft) want(text string, c *fleetpb.Call, e *fleetpb.Evidence) {
	x.t.Helper()
	c.Evidence = rt.Must(proto.Marshal(e))
	if v := x.server.send("db1", c).wait(x.t); !strings.Contains(fmt.Sprintf("<%v> %s", v.code, v.detail), text) {
		x.t.Errorf("db1 answers %v: %s; want %q", v.code, v.detail, text)
	}
}

func (x *theft) offer(text string, v *roster.Version) {
	x.t.Helper()
	x.want(text, &fleetpb.Call{Method: session.MethodRoster, Args: v.Encode()}, nil)
}

func (x *theft) wantEnd(ledger string, v *roster.Version) {
	x.t.Helper()
	if got := strings.Join(x.ran.lines(), " "); got != ledger {
		x.t.Errorf("the ledger has %q; want %q", got, ledger)
	}
	x.fileHas("db1/roster", string(v.Encode()))
}

func TestFleetThiefCannotReuseSignatures(t *testing.T) {
	t.Parallel()
	x := newTheft(t, openLine)
	v, good, evil := x.version, x.order(x.hers, "signed"), x.order(x.fake, "evil")
	good.Comment = []byte("ticket 1")
	seen, forged := rt.Vouch(rt.State(v, good), "alice", "bob").Signed, rt.State(v, evil)
	x.want("none was sent", evil, nil)
	x.want("none was sent", good, nil)
	x.want("personal signature is invalid: it was made for different content", evil, seen)
	x.want("signed with is not in the roster", evil, rt.Vouch(forged, "eve").Signed)
	x.want("signed with is not in the roster", evil, rt.Vouch(forged, "gone").Signed)
	x.want("different content, or the security key",
		evil, &fleetpb.Evidence{Statement: forged.Encode(), Signature: seen.Signature})
	x.want("namespace", evil, &fleetpb.Evidence{
		Statement: forged.Encode(),
		Signature: rt.Sign("git", forged.Encode(), "alice")[0],
	})
	changed := proto.CloneOf(good)
	changed.Comment = []byte("ticket 2")
	x.want("a different comment", changed, seen)
	changed.Args = evil.Args
	x.want("arguments differ from those", changed, seen)
	x.want("<ok>", good, seen)
	x.want("<repeated>", good, seen)
	if answer := x.server.send("web1", good).wait(t); answer.code != call.BadOrder {
		t.Errorf("another machine answers %v", answer)
	}

	// Whoever has the key of an order's certificate is at the other end of its terminal.
	for method, args := range map[string]string{"terminal.open": "{}", "tunnel.connect": `{"port":1}`} {
		stream := x.call(x.hers, method, args)
		x.want("a different certificate", signAgain(x.fake, stream), rt.Vouch(rt.State(v, stream), "alice").Signed)
	}

	// Alice has replaced her key, and the thief has found the old one.
	second := rt.Seal(v.Succeed(bytes.Replace(v.Text, []byte(rt.KeyOf("alice")), []byte(rt.KeyOf("new")), 1)), "bob",
		"safe")
	later := x.order(x.hers, "later")
	knows := rt.Vouch(rt.State(second, later), "new").Signed
	x.want("only version 1 has arrived here", later, knows)
	x.offer("<ok>", second)
	x.offer("<ok>", v)
	fork := rt.Seal(rt.Next(v, "exempt", "a").Text, "bob", "safe")
	x.offer("two different rosters", fork)
	x.offer("<denied>", rt.Next(fork, "exempt", "b"))
	x.offer("needs 2 more", rt.Seal(second.Succeed(roster.SetKey(v.Text, "quorum", "1")), "alice", "eve"))
	x.agents["db1"].stop()
	x.startConfigured("db1").awaitSaid("conflicting versions of the roster")
	x.want("signed with is not in the roster", evil, rt.Vouch(forged, "alice").Signed)
	x.want("<repeated>", good, seen)
	x.want("<ok>", later, knows)
	x.wantEnd("later signed", second)
}

func TestFleetThiefWithOnePersonsKeysGetsNoApproval(t *testing.T) {
	t.Parallel()
	x := newTheft(t, guardedLines)
	v, good, evil := x.version, x.order(x.hers, "approved"), x.order(x.hers, "evil")
	seen, s := rt.Vouch(rt.State(v, good), "alice", "bob").Signed, rt.State(v, evil)
	for _, approvers := range []string{"", "alice", "alice alice", "eve", "gone"} {
		x.want("1 approval", evil, rt.Vouch(s, "alice", strings.Fields(approvers)...).Signed)
	}
	mixed := rt.Vouch(s, "alice").Signed
	mixed.Approvals = seen.Approvals
	x.want("different content, or the security key", evil, mixed)
	mixed.Approvals, mixed.Right = nil, rt.Must(proto.Marshal(seen))
	x.want("invalid", evil, mixed)
	now := time.Now().UnixMilli()
	right := roster.Statement{
		Kind: roster.Right, Fleet: v.Fleet, Author: "alice", Methods: "*", Targets: "*",
		FromMs: now - 9, UntilMs: now,
	}
	mixed.Right = rt.Vouch(right, "alice", "bob").Encoded
	x.want("has expired", evil, mixed)
	right.UntilMs += 1e6
	mixed.Right = rt.Vouch(right, "alice", "alice").Encoded
	x.want("1 approval", evil, mixed)
	s.Author = "safe"
	x.want("a different certificate", evil, rt.Vouch(s, "alice").Signed)
	for method, args := range map[string]string{
		"agent.steps": `{"steps":[{"call":"test.ping"},{"call":"command.shell","with":` + string(evil.Args) + `}]}`,
		"file.remove": `{"path":"` + x.dir + `/db1/roster"}`, "agent.rename": `{"name":"a"}`,
		"terminal.open": "{}", "agent.upgrade": "{}", "agent.adopt": "{}", "module.install": "{}",
	} {
		c := x.call(x.hers, method, args)
		x.want("1 approval", c, rt.Vouch(rt.State(v, c), "alice").Signed)
	}
	x.offer("needs 1 more", rt.Seal(rt.Next(v, "quorum", "1").Text, "alice"))
	x.offer("needs 1 more", rt.Seal(v.Succeed(bytes.Replace(v.Text, []byte(rt.KeyOf("bob")), []byte(rt.KeyOf("eve")),
		1)), "alice", "eve"))
	x.want("<ok>", good, seen)
	x.want("<repeated>", good, seen)
	x.wantEnd("approved", v)
}
