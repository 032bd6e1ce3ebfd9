//go:build system

package systemtest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// wantTree checks "name state via" of each machine that minions --delegate lists with these words.
func (s *site) wantTree(want string, words ...string) *command {
	s.t.Helper()
	c := s.root.run(append([]string{"minions", "--delegate", "-o", "json"}, words...)...).exits(0)
	var doc struct {
		Minions []struct{ Name, State, Via string }
	}
	if err := json.Unmarshal([]byte(c.out.String()), &doc); err != nil {
		s.t.Fatal(err)
	}
	var rows []string
	for _, m := range doc.Minions {
		rows = append(rows, strings.TrimSpace(fmt.Sprint(m.Name, " ", m.State, " ", m.Via)))
	}
	if got := strings.Join(rows, ", "); got != want {
		s.t.Errorf("%s:\n got %s\nwant %s", c.line, got, want)
	}
	return c
}

// tellsNothing wants standard error to be empty.
func (c *command) tellsNothing() *command {
	c.t.Helper()
	if c.err.String() != "" {
		c.t.Errorf("%s: stderr is %q; want nothing", c.line, c.err)
	}
	return c
}

// The steps share one tree, and each leaves it to the next.
func TestFleetWholeTreeIsShown(t *testing.T) {
	t.Parallel()
	top, dc1, dc2, rack1 := branches(t, program.Today(t))
	showTreeWithoutMap(top)
	filterTree(top, dc1)
	countFurtherDown(top, dc2)
	showTreeByDefault(top)
	showHungBranch(top, rack1)
	showStoppedBranch(top, dc1)
}

func showTreeWithoutMap(top *site) {
	top.wantTree("dc1 connected, dc1-1 connected dc1, dc2 connected, dc2-1 connected dc2, rack1 connected dc1, " +
		"rack1-1 connected dc1/rack1, rack1-2 connected dc1/rack1, top-1 connected").tellsNothing()
	top.root.do("minions --delegate rack1-1").prints("VIA", "dc1/rack1", "127.0.0.1:")
	top.root.do("ping --delegate *").tellsNothing().
		prints("dc[1,2],top-1 (3): alive, ", "dc2-1: alive via dc2, ", "rack1-[1,2] (2): alive via dc1/rack1, ")
	top.root.do("ping --delegate rack1-2 -o jsonl").prints(`"via":"dc1/rack1"`, `"rtt_ms":`).lacks("null")
	top.root.run("ping", "--delegate", "nobody").exits(3).tells("no machine of that name is enrolled")
	top.root.run("ping", "--delegate", "no*").exits(4)
	top.root.do("status --delegate --strict").
		prints("8 connected of 8", "dc1/rack1: 2 connected of 2", " on 8: ").lacks("map build")
}

func filterTree(top, dc1 *site) {
	const racks = "rack1-1 connected dc1/rack1, rack1-2 connected dc1/rack1"
	top.root.do("group set web top-1")
	dc1.root.do("group set web rack1-1,dc2-1") // it has no say about the other branch
	top.wantTree("rack1-1 connected dc1/rack1, top-1 connected", "@web")
	top.root.do("minions --delegate *-1 --fields name,groups,via -o csv").
		prints("dc2-1,,dc2\n", "rack1-1,web,dc1/rack1\n", "top-1,web,\n")
	top.wantTree(racks, "rack*", "--exclude", "rack1")
	top.wantTree(racks, "--where", `name.startsWith("rack1-")`)
	top.wantTree("", "--offline")
	top.root.do("ping --delegate * --where", `name == "dc2-1"`).prints("dc2-1: alive via dc2").lacks("top-1")
	top.root.sees("minions --delegate rack1-2 --facts", "kernel")
}

func countFurtherDown(top, dc2 *site) {
	top.root.do("map build")
	for _, words := range []string{"minions", "ping *", "status"} {
		words += " --delegate=false"
		top.root.do(words).tells("5 more machines below 3 sub-overlords; to see all, add --delegate\n").
			lacks("rack1", "VIA", "via", "missing")
		top.root.do(words+" -o json").tells("5 more machines below").lacks("rack1", "via")
	}
	top.root.do("minions --delegate=false -o csv").lacks("via")
	top.root.do("ping * --delegate=false -q").silent().tellsNothing()
	top.root.sees("__complete ping rack1-", "rack1-1\nrack1-2\n") // it does not wait for a slow overlord
	top.root.do("__complete ping --delegate=false rack1-").lacks("rack1-1")

	dc2.minion("dc2-2")
	dc2.await(2)
	top.wantTree("dc2-2 connected dc2", "dc2-2")
	top.root.sees("call dc2-2 test.ping", "dc2-2: ok")
}

func showTreeByDefault(top *site) {
	top.root.do("minions").prints("rack1-2").tellsNothing()
	top.root.do("ping *").prints("rack1-[1,2]")
	top.root.do("status --strict").prints("9 connected of 9").lacks("missing")
	top.root.do("minions --delegate=false").lacks("rack1")
	top.root.run("ping", "--delegate=false", "rack1-1").exits(3).tells("it is below dc1: add --delegate")
	top.root.do("status --delegate=false").prints("3 connected of 3")

	token := top.write("ci.token", top.root.do("operator add ci --only test.ping").word())
	ci := top.user("ci")
	ci.do("login ci.only.test.ping --overlord "+top.address+" --pin "+top.pin+" --token-file", token)
	ci.do("status").prints("3 connected of 3").lacks("dc2-2", "rack1").tellsNothing()
	for _, words := range [][]string{{"status"}, {"minions"}, {"ping", "*"}} {
		ci.run(append(words, "--delegate")...).exits(1).silent().tells("restricted to one method")
	}
}

func showHungBranch(top, rack1 *site) {
	rack1.overlord.freeze()
	defer rack1.overlord.signal(syscall.SIGCONT)
	ping, status := top.root.start("ping", "*"), top.root.start("status")
	top.wantTree("rack1 connected dc1, rack1-1 unreachable dc1/rack1, rack1-2 unreachable dc1/rack1", "rack*").
		prints("cannot list its machines", "sub-overlord rack1 does not answer")
	ping.exits(3).prints("dc1-1: alive via dc1").
		tells("3 of 9 machines unreachable", "sub-overlord rack1 does not answer")
	status.exits(0).prints("7 connected of 9", "2 machines via dc1/rack1: sub-overlord rack1 does not answer")
}

func showStoppedBranch(top, dc1 *site) {
	dc1.overlord.stop()
	top.await(2)
	top.wantTree("dc1 lost, dc1-1 unreachable dc1, rack1 unreachable dc1, rack1-1 unreachable dc1/rack1, "+
		"rack1-2 unreachable dc1/rack1", "--offline")
	top.wantTree("rack1-1 unreachable dc1/rack1", "*1-1", "--state", "unreachable", "--exclude", "dc*").
		prints("sub-overlord dc1 does not answer")
	top.root.run("ping", "*").exits(3).
		tells("1 offline and 4 unreachable of 9 machines", "sub-overlord dc1 does not answer")
	top.root.do("minions @web").prints("rack1-1").tells("dc1 did not report the members of its groups")
	top.root.do("status -o jsonl").prints(`"minions":9,"connected":4,`, `"away":1,`, `"unreachable":4`)

	old := top.mapText()
	top.root.do("map build")
	top.root.do("minions").prints("rack1-2") // The build has lost them, but a silent site is no empty one.
	top.root.run("ping", "*").exits(3).tells("1 offline and 4 unreachable of 9 machines")

	top.write("overlord/map", old)
	top.root.do("cert revoke --role overlord dc1")
	top.wantTree("dc2 connected, dc2-1 connected dc2, dc2-2 connected dc2, top-1 connected")
	top.root.do("status").prints("4 connected of 4")
}

func TestFleetTreeHasTwinsAndTwoWays(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.Today(t))
	top.up("--name", "top")
	dc1, dc2 := top.sub(top, "dc1"), top.sub(top, "dc2")
	dc2.overlord.stop()
	dc2.up(append(dc2.flags, "--autosign", "dc1-*")...)
	top.await(2)
	dc1.named("twin")
	dc2.named("twin")
	dc1.minion("dc1-1", "--overlord", dc2.address)
	dc1.await(2)
	dc2.await(2)
	top.wantTree("dc1-1 connected dc1, twin connected dc1, twin connected dc2", "dc1-1,twin").
		prints("machines with different keys share this name")
	top.root.run("ping", "--delegate", "dc1-1,twin").exits(3).prints("dc1-1: alive via dc1").tells("different keys")
	top.root.do("map build")
	top.root.do("status --delegate").prints("5 connected of 5", "share it: twin").lacks("missing")
	dc1.overlord.stop()
	top.await(1)
	top.wantTree("dc1-1 connected dc2, twin unreachable dc1, twin connected dc2", "dc1-1,twin")
	top.root.do("ping --delegate dc1-1").prints("dc1-1: alive via dc2")
}

// Overlord and agent both take the host's name by default.
func TestFleetMapHasTheOverlordsHosts(t *testing.T) {
	t.Parallel()
	top := newSite(t, program.Today(t))
	top.up("--name", "web1", "--autosign", "web*")
	dc1 := top.sub(top, "dc1")
	top.minion("web1")
	host := dc1.named("dc1")
	dc1.minion("dc1-1")
	top.await(2)
	dc1.await(2)
	buildMap := *top.root
	buildMap.binary = filepath.Join(top.dir, "func-build-map")
	if err := os.Symlink(top.binary, buildMap.binary); err != nil {
		t.Fatal(err)
	}
	for _, words := range []string{"--copy copy", "--copy copy --append"} {
		buildMap.do(words).tellsNothing()
		top.wantMap(words, "---\ndc1:\n    dc1-1: {}\nweb1: {}\n")
	}
	if b, err := os.ReadFile(filepath.Join(top.dir, "copy")); err != nil || string(b) != top.mapText() {
		t.Errorf("the copy is %q, %v", b, err)
	}
	top.root.do("map show").prints("└── web1\n").lacks("cut", "Not routed")
	top.root.do("map diff").silent()
	for _, words := range []string{"--delegate", "--map copy"} {
		top.root.do("call * test.ping " + words).prints("dc1,dc1-1,web1 (3): ok: true")
	}
	top.wantTree("dc1 connected, dc1-1 connected dc1, web1 connected")
	top.python(filepath.Join(program.Source(t), "clients/python")).run("-c", `import func.overlord.client as fc
print(sorted(fc.Overlord("*", delegate=True).test.ping().items()))`).
		exits(0).prints("[('dc1', 1), ('dc1-1', 1), ('web1', 1)]")
	host.stop()
	top.root.sees("minions --delegate dc1", "the agent on its host is offline")
}
