//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetLabelsReachEveryLevel(t *testing.T) {
	t.Parallel()
	top, mid, low := tree(t, program.Today(t))
	top.root.do("map build")
	top.root.do("label set --delegate *-1 env=prod")
	mid.root.do("label set low-1 env=test row=7")
	low.root.do("label set low-1 env=dev row=8 rack=a3")
	const call = "call --delegate * test.ping --where"
	top.root.do(call, `labels.env == "prod" && facts.os != ""`).prints("low-1,mid-1,top-1 (3)")
	top.root.do(call, `labels.env == "prod" && labels.row == "7" && labels.rack == "a3"`).prints("low-1: ok")
	top.root.ends(2, call+` labels.rakc=="a3"`).tells("no machine has the label rakc")
	top.root.do("minions --delegate low-1 --fields labels.env,labels.rack -o csv").prints("prod,a3")
	top.root.do(`group set prod * --dynamic --where labels.env=="prod"`)
	mid.root.do(`group set row * --dynamic --where labels.row=="7"`)
	top.root.do(call, `"prod" in groups && "row" in groups`).prints("low-1: ok")
	top.root.do("call --delegate @row test.ping").prints("low-1: ok")

	low.root.do("maintenance low-1 --for 1h --reason disk")
	top.root.do("minions --delegate low-1").prints("by root (disk)")
	top.root.ends(4, "run --delegate low-1 -- true").tells("in maintenance")
	top.root.do("run --delegate low-1 --during-maintenance -- true")

	mid.overlord.kill()
	top.await(1)
	top.root.do(`call --delegate * test.ping --dry-run --where labels.env=="prod"`).prints("on 3 machines")
}

func TestFleetOnlyLabelsCarryRights(t *testing.T) {
	t.Parallel()
	s := newSite(t, program.Today(t))
	policy := s.write("policy.yaml", `
- {operators: bob, methods: 'test.ping,overlord.maintenance', targets: '@test'}
- {operators: bob, methods: test.ping, targets: '@claimed'}
- {operators: bob, read: '*', targets: '*'}
`)
	s.up("--config", s.write("overlord.yaml", "policy: "+policy))
	s.root.do(`group set test * --dynamic --where labels.env=="test"`)
	s.root.do(`group set claimed * --dynamic --where labels.env!=""||facts.os!=""`)
	s.root.do("label set m02 env=prod")
	_, token := s.token("token", "--name", "m*", "--uses", "2", "--label", "env=test", "--label", "rack=a3")
	s.minion("m01", "--token-file", token)
	s.minion("m02", "--token-file", token)
	s.await(2)
	s.root.do("minions --fields name,labels -o csv").prints("m01,env=test rack=a3", "m02,env=prod rack=a3")
	bob := s.login("bob")
	bob.do("call m01 test.ping")
	bob.do("maintenance m01 --for 1h").prints("by bob")
	bob.ends(1, "call m02 test.ping").tells("may not call")
	bob.ends(1, "maintenance m02 --for 1h").tells("may not call overlord.maintenance on m02")
	bob.ends(1, "label set m02 env=test").tells("may not call groups.set")
	s.root.do("label remove m01 env")
	bob.ends(1, "call m01 test.ping")
}

func TestFleetLabelsAndMaintenanceOutlastAKill(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	s.root.do("label set m01,m02 env=prod")
	s.root.do("maintenance m02 --for 1h")
	s.overlord.kill()
	s.up()
	s.root.do(`run * --where labels.env=="prod" -- echo done`).prints("m01").tells("left out m02")
}

func TestFleetOwnFactsReachTheOverlord(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	dir := filepath.Join(s.dir, "facts.d")
	noError(t, os.Mkdir(dir, 0o755))
	s.write("facts.d/shop.json", `{"version": 7}`)
	s.write("facts.d/raid.json", "ok")
	s.config = s.write("m02.yaml", "facts_dir: "+dir)
	agent := s.minion("m02")
	s.root.sees("minions --fields name,facts.site.shop.version -o csv", "m02,7")
	s.root.sees("events --open", "raid.json")

	s.write("facts.d/raid.json", `"ok"`)
	s.root.do("call m02 facts.all")
	s.root.do("ping * --where", `facts.site.raid == "ok" && facts.site.shop.version == 7`).prints("m02").tells("m01")
	s.root.sees("events", "were read successfully")

	s.write("facts.d/raid.json", `"degraded"`)
	s.reload(agent).exits(0)
	s.root.sees("minions --fields facts.site.raid", "degraded")
}
