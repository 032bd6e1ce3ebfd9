package simtest

import (
	"regexp"
	"testing"
)

// undecidedNote names the machine of startLabelledTree whose site is silent.
const undecidedNote = "unreachable, because east did not say whether the target includes them: web1"

// startLabelledTree starts one fleet with web1 below east, and web2 below west. The group prod has neither.
func startLabelledTree(top *site) (east, west *site) {
	east, west = startLiveTree(top)
	east.enrol("web1")
	west.enrol("web2")
	top.root.do("group set prod * --dynamic --where", `"env" in labels`)
	return east, west
}

func silenceSite(top, low *site) {
	low.Down()
	top.Await(1)
}

func TestUndecidedMachineIsNamedAndGetsNothing(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLabelledTree(top)
		silenceSite(top, east)

		for _, target := range []string{"web*!@prod", "web* --where facts.memory_bytes>0"} {
			try := func(command, rest string) *command {
				return top.root.try(command+" "+target+" "+rest).exits(3).
					neverTells("no machine is", "not in the map", "they do not have")
			}
			try("call", "test.ping -o json").tells(undecidedNote).account("web1", "web2")
			try("run", "-o json --dry-run -- true").tells(undecidedNote).prints(`"unreachable"`, `"unknown": null`)
			try("run", "--at +10s -- true").tells(undecidedNote)
			try("ping", "-o json").tells("east").account("web1", "web2")
			try("machines", "-o jsonl").tells(undecidedNote).prints(`"undecided":true`, "web2")
			try("inventory", "").tells("web1")
			try("changes", "").tells("web1")
			try("label set", "rack=7 -o json").tells(undecidedNote).prints(`"unreachable"`)
			try("maintenance set", "--for 1h -o json").tells(undecidedNote).prints(`"unreachable"`)
			top.root.do("label list").prints("web2").lacks("web1", "web[1,2]")
			top.root.do("maintenance list").prints("web2").lacks("web1", "web[1,2]")
			try("label remove", "rack").prints("web2")
			try("maintenance remove", "-o json").prints("web2", `"unreachable"`)
		}
		top.root.try("ssh-config web*!@prod").exits(3).tells(undecidedNote).prints("web2").lacks("web1")
	})
}

func TestTargetOfOnlyUndecidedMachinesIsIncomplete(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLabelledTree(top)
		silenceSite(top, east)

		for _, line := range []string{
			"call web1!@prod test.ping", "run web1!@prod --dry-run -- true", "ssh-config web1!@prod",
			"ping web1 --where facts.memory_bytes>0", "label set web1!@prod a=b", "maintenance set web1!@prod --for 1h",
			"upgrade web1 --where facts.memory_bytes>0 --wait-for 1h --program /bin/true",
		} {
			top.root.ends(3, line).tells(undecidedNote).neverTells("not in the map")
		}
	})
}

func TestRerunGivesNoOrderToAnUndecidedMachine(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLabelledTree(top)
		silenceSite(top, east)
		top.root.ends(3, "call web* --where facts.memory_bytes>0 test.ping")

		job := regexp.MustCompile(`[0-9a-f-]{36}`).FindString(top.root.do("job list -o json").word())
		top.root.ends(2, "job rerun "+job).tells("whether the job's target includes web1")
	})
}

func TestScheduleNeitherGainsNorLosesAnUndecidedMachine(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLabelledTree(top)
		top.root.do("schedule set before web*!@prod --every 1h -- true")
		east.enrol("web3")
		silenceSite(top, east)

		top.root.ends(1, "schedule set after web*!@prod --every 1h -- true").
			tells("east did not say whether the target includes web[1,3]").neverTells("no machine is named")
		top.root.do("schedule sign before").tells("the schedule is unchanged for web[1,3]").neverTells("gains", "loses")
		top.root.do("schedule show before -o json").prints(`"target": "web[1,2]"`)
	})
}

func TestScheduleDoesNotCallItsOwnMachineUnreached(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLiveTree(top)
		top.enrol("web1")
		east.enrol("web1")
		top.root.do("schedule set often web1 --every 1h -- true").neverTells("not reached", "be notified")
	})
}

func TestListsCoverTheTreeOrNameTheSites(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLabelledTree(top)
		east.root.do("label set web1 rack=7")
		east.root.do("group set db web1")
		east.root.do("maintenance set web1 --for 1h")
		top.bubble.Settle()

		lists := []string{"label list", "group list", "maintenance list"}
		for _, list := range lists {
			top.root.do(list).prints("SITE", "web1", "east").neverTells("left out")
			top.root.do(list+" -o json").prints(`"site`, "east")
			top.root.do(list+" -o csv").prints("site", "east")
			top.root.do(list+" --delegate=false").lacks("SITE", "web1").tells("left out the entries that were set " +
				"at east,west")
			top.root.do(list + " --delegate=false -o csv").lacks("site")
			east.root.do(list).prints("web1").lacks("SITE").neverTells("left out")
		}
		top.root.do("group show db").prints("web1", "east")
		top.root.try("group show db --delegate=false").tells("add --delegate")
		top.root.do("machines show web1").prints("rack=7", "db", "in maintenance at east")

		silenceSite(top, east)
		for _, list := range lists {
			top.root.try(list).prints("web1").tells("no response from east")
		}
	})
}

func TestTimedOrderSeesPlannedMaintenanceOfSites(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLabelledTree(top)
		east.root.do("maintenance set web1 --at +1h --for 2h")
		top.bubble.Settle()
		top.root.do("run web* --at +2h --async -- true").tells("left out web1: in maintenance")
	})
}

func TestViewsOfOwnMachinesSayWhatTheyLeaveOut(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		east, _ := startLiveTree(top)
		top.enrol("web1")
		east.enrol("web7")
		top.root.do("group set team web1,web7")

		for _, line := range []string{"machines @team", "ping @team", "machines -o json", "status -o json"} {
			top.root.do(line + " --delegate=false").tells("add --delegate").neverTells("no machine is named")
			top.root.do(line).neverTells("add --delegate")
		}
		top.root.try("inventory * -o json --delegate=false").tells("add --delegate")
		top.root.do("machines web1 -o json --delegate=false").neverTells("add --delegate")
	})
}
