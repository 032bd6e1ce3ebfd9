//go:build system

package systemtest_test

import (
	"os"
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetMistakesInConditionsComeFromEveryLevel(t *testing.T) {
	t.Parallel()
	needPrograms(t, "dpkg")
	top := newSite(t, program.Today(t))
	top.up("--autosign", "top-*", "--name", "top")
	mid := top.sub(top, "mid")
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
	top.root.ends(2, `group set old * --dynamic --where pkg("glibc")>"2"`).tells("misses packages", "nothing was changed")

	top.root.ends(4, list+"facts.site.bays>8").tells("is a string on mid-1,top-1", "use int(facts.site.bays) > 8")
	top.root.ends(4, "minions --delegate top-1 --where facts.site.bays>8").tells("is a string on top-1,")
	file := top.write("steps.yaml", "- {run: [echo], if: facts.site.bays != 12}")
	top.root.ends(2, "steps --delegate "+file+" mid-1").tells("on mid-1", "use int(facts.site.bays) != 12")
}
