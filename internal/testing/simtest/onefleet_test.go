package simtest

import (
	"os"
	"testing"
	"time"

	"dominion/internal/minion"
)

const pingOnlyPolicy = `- {operators: root, methods: "*", targets: "*"}
- {operators: dev, methods: test.ping, targets: "*"}
`

// startTreeWithPolicy starts a top whose policy has no teams, conditions or rights to read, and two levels of sites
// without a policy.
func startTreeWithPolicy(top *site) (mid, low *site) {
	top.config.Policy = top.write("policy.yaml", pingOnlyPolicy)
	top.start(0)
	mid = top.sub("mid")
	low = mid.sub("low")
	low.enrol("app1")
	return mid, low
}

func TestPolicyOfTheTopHoldsAtSitesWithoutOne(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		mid, low := startTreeWithPolicy(top)
		dev := top.login("dev")
		wantOnlyPing := func(at *site) {
			dev.do("call app1 test.ping --context dev --overlord", at.Address)
			dev.try("call app1 facts.all --context dev --overlord", at.Address).exits(1).tells("denied")
		}
		wantOnlyPing(top)
		wantOnlyPing(mid)
		wantOnlyPing(low)
		top.root.do("status").lacks("policy, labels")

		top.Down()
		mid.Down()
		low.restart()
		wantOnlyPing(low)
	})
}

func TestPushedModuleIsKnownAtTheTopAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.start(0)
		low := top.sub("mid").sub("low")
		low.minionWith("low-1", minion.Config{ModulesDir: low.makeDir("pushed"), ModulesPush: true})
		top.root.sees("call low-1 test.ping", "low-1")
		top.bubble.Pass(2 * time.Second) // The enrolment has begun a batch.

		const methods = `[{"name": "get", "doc": "B.", "effect": "read"}]`
		for i, name := range []string{"first", "second"} {
			description := `{"name": "` + name + `", "doc": "A.", "methods": ` + methods + `}`
			script := "#!/bin/sh\ncase $1 in describe) echo '" + description + "';; *) echo {};; esac\n"
			noError(t, os.Chmod(top.write(name, script), 0o700))
			top.root.do("module push low-1 --yes-count 1 ./" + name)

			if i > 0 { // A change that follows another one waits for its batch.
				top.bubble.Settle()
			}
			top.root.do("call low-1 " + name + ".get")
		}
	})
}

func TestOldMapMakesNoRemovedMachineExist(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		startTwoSites(top)
		top.enrolWith("web9", "iron", "")
		top.root.do("map build")
		top.root.do("machines remove web9 --yes")

		top.root.do("label import --enrolled", top.write("rooms.csv", "name,room\nweb1,a\nweb3,b\nweb9,c\n"))
		top.root.do("label list").prints("web1").prints("web3").lacks("web9")
	})
}

func TestTreeWithoutAnyConfigurationIsOneFleet(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.start(1)
		east := top.sub("east")
		east.enrol("far1")
		east.root.do("label set far1 env=prod")
		top.root.do("group set prod * --dynamic --where", `labels.env == "prod"`)

		top.root.do("call * test.ping -o json").account("east", "far1", "m01")
		top.root.do("call @prod test.ping -o json").account("far1")
		top.root.do("machines").prints("far1")
		top.root.do("call * test.ping -o json --delegate=false").account("east", "m01")

		ran := top.ledger("ran")
		top.root.try("run far*!far01 --shell --", ran.Line).exits(2).tells("likely mistake")
		ran.ranOn("")
	})
}
