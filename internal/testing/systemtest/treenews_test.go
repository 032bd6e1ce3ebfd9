//go:build system

package systemtest_test

import (
	"fmt"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetTopSeesEachChangeOfASite(t *testing.T) {
	t.Parallel()
	top, mid, low := tree(t, program.Today(t))
	alice := top.login("alice")

	for prefix, at := range map[string]*site{"near": mid, "far": low} {
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			for round := range night.Or(2, 200) {
				name := fmt.Sprint(prefix, round)
				_, token := at.token(name+".token", "--name", name, "--label", "first="+name)
				agent := at.minion(name, "--token-file", token)
				at.until(name+" is connected", func() bool { return at.machine(name).GetConnected() })
				order := "run " + prefix + "* -o json"
				top.root.do(order + " -- true").account(name)

				at.root.do("label set", name, "second="+name)
				top.root.do(order+" --where", `labels.first == labels.second`, "--", "true").account(name)

				at.root.do("maintenance set --for 1h", name)
				top.root.ends(4, order+" -- true").tells("in maintenance")
				at.root.do("maintenance end", name)
				top.root.do(order + " -- true").account(name)

				alice.run(at.orders("machines", "rename", name, name+"b")...).exits(0)
				name += "b"
				top.root.do(order + " -- true").account(name)

				at.root.do("machines remove", name)
				top.root.ends(4, order+" -- true")
				agent.kill()
			}
		})
	}
}
