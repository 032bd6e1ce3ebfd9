//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// startStrictTree starts an overlord with strict_orders, and below it the sub-overlord mid with the given program.
func startStrictTree(t *testing.T, subProgram string) (top, mid *site) {
	t.Helper()
	top = newSite(t, program.Today(t))
	top.up("--autosign", "top-*", "--name", "top", "--config", top.write("overlord.yaml", "strict_orders: true"))

	_, token := top.token("mid.sub", "--role", "overlord", "--name", "mid")
	mid, flags := top.below("mid", "--token-file", token)
	mid.install(subProgram)
	mid.up(flags...)
	top.await(1)
	return top, mid
}

func TestFleetMistakesInConditionsComeFromEveryLevel(t *testing.T) {
	t.Parallel()
	needPrograms(t, "dpkg")
	top, mid := startStrictTree(t, program.Today(t))
	noError(t, os.Mkdir(filepath.Join(top.dir, "facts.d"), 0o755))
	config := "inventory_skip: [ports, updates]\nfacts_dir: " + filepath.Dir(top.write("facts.d/bays", "12"))
	for name, s := range map[string]*site{"top-1": top, "mid-1": mid} {
		s.minion(name, "--config", s.write(name+".yaml", config))
		s.root.sees("minions --fields name,facts.site.bays -o csv", name+",12")
	}
	top.root.do("map build")
	top.root.do("call --delegate *-1 agent.inventory")

	const list = "minions --delegate *-1 --where "
	top.root.ends(4, list+`pkg("glibc")>"2"`).
		tells(`likely mistake: pkg("glibc") misses packages on mid-1,top-1`, `use source("glibc") > version("2")`)
	top.root.do(list, `source("glibc") > version("2")`).prints("mid-1", "top-1")
	top.root.ends(2, `group set old * --live --where pkg("glibc")>"2"`).tells("misses packages", "strict_orders")

	top.root.ends(4, list+"facts.site.bays>8").tells("is a string on mid-1,top-1", "use int(facts.site.bays) > 8")
	top.root.ends(4, "minions --delegate top-1 --where facts.site.bays>8").tells("is a string on top-1,")
	file := top.write("steps.yaml", "- {run: [echo], if: facts.site.bays != 12}")
	top.root.ends(2, "steps --delegate "+file+" mid-1").tells("on mid-1", "use int(facts.site.bays) != 12")
}

func TestFleetAgentsWithoutStringFunctionsAreNamedFirst(t *testing.T) {
	night.Only(t)
	t.Parallel()
	released := program.Release(t, program.Release030)
	top, mid := startStrictTree(t, released)
	mid.minion("mid-old")
	top.install(released)
	old := top.minion("top-old")
	for name, s := range map[string]*site{"top-new": top, "mid-new": mid} {
		s.install(program.Today(t))
		s.minion(name)
	}
	top.await(3)
	mid.await(2)
	top.root.do("map build")

	file := top.write("steps.yaml",
		`[{run: [echo, first], id: a}, {run: [echo, second], if: steps.a.stdout.trim() != ""}]`)
	const named = "mid-old,top-old (2) is too old for trim()"
	top.root.ends(2, "steps --delegate "+file+" *-*").tells(named)
	top.root.ends(2, "schedule set x *-* --every 1h --steps "+file).tells(named)
	top.root.ends(2, `rule set * x --when disk.exists(d,d.trim()=="")`).tells("mid-old,top-old", "drop all rules")
	top.root.ends(2, "rule set * x --outside unfinished").tells("too old for the section unfinished")
	top.root.do("steps --delegate " + file + " *-new").prints("mid-new,top-new (2): second")
	top.root.ends(3, "steps --delegate --force "+file+" *-old").tells(named).lacks("first")

	const newer = ` *-new --where version(name)>version("1")`
	top.root.do("minions --delegate" + newer).tells("the sub-overlord mid is too old to ignore the release")
	mid.root.do("minions" + newer).tells("the overlord is too old to ignore the release")
	mid.root.ends(1, "steps "+file+" mid-new").tells("the overlord's program is too old for trim()")

	old.kill()
	top.await(2)
	top.root.ends(2, "steps "+file+" top-* --wait-for 1h").tells("the agent of top-old is too old")
}
