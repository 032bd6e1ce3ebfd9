package simtest

import (
	"testing"
)

// startOwningTree returns a top with m01, and a site with dc1-a and dc1-b.
func startOwningTree(top *site) (low *site) {
	top.start(1)
	low = top.subLikeTop("dc1")
	low.enrolWith("dc1-a", "", "env=prod")
	low.enrolWith("dc1-b", "", "")
	top.bubble.Settle()
	return low
}

func TestRemovalAtTheTopTakesNoSilentSiteForOneWithoutEntries(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startOwningTree(top)
		top.root.do("group set web m01,dc1-b")
		top.root.do("label remove dc1-b env").neverTells("dc1")
		low.Down()
		top.bubble.Settle()

		top.root.ends(1, "label remove dc1-a env").
			tells("no answer from dc1", "there: dominion label remove dc1-a env")
		for _, line := range []string{
			"label remove dc1-b env", "maintenance remove dc1-b", "group remove web dc1-b", "group delete web",
		} {
			top.root.ends(1, line).tells("no answer from dc1")
		}
		top.root.do("label remove m01 env").neverTells("dc1")
		top.root.do("cert pending").tells("cannot determine whether requests are pending at dc1")
		top.root.try("status").prints("0 requests for certificates; unknown at dc1")
	})
}

func TestStatusCountsTheRequestsThatWaitAtSites(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		low := startOwningTree(top)
		lowest := low.subLikeTop("rack1")
		top.root.do("cert pending").neverTells("dc1")
		top.root.ends(1, "cert sign new1").tells(`no request for "new1"`)

		for name, at := range map[string]*site{"new1": low, "new2": lowest, "new3": lowest} {
			at.minion(name)
			at.root.sees("cert pending", name)
		}
		top.root.ends(1, "cert sign new2").
			tells("the site rack1 keeps 2 waiting requests; run there: dominion cert sign new2")
		top.root.ends(1, "cert reject new1").tells("the site dc1 keeps 1 waiting request;").neverTells("no request for")

		type status struct {
			Pending int `json:"pending_requests"`
			AtSites struct {
				Requests int
				Sites    map[string]int
				Unknown  []string
			} `json:"pending_at_sites"`
		}
		for _, flag := range []string{"--delegate", "--delegate=false"} {
			got := decode[status](top.root.try("status -o json", flag))[0]
			if at := got.AtSites; got.Pending != 0 || at.Requests != 3 || at.Sites["rack1"] != 2 || at.Unknown != nil {
				t.Errorf("status %s has %+v; want none here, 1 at dc1 and 2 at rack1", flag, got)
			}
			top.root.try("status", flag).prints("0 requests for certificates; 3 more at dc1,rack1")
		}
	})
}

func TestLineForASiteTakesAMachineOutOfItsDynamicGroup(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		low := startOwningTree(top)
		low.enrolWith("dc1-c", "", "env=prod")
		low.root.do("group set prod dc1-* --dynamic --where", `labels.env == "prod"`)
		top.bubble.Settle()

		top.root.do("group remove prod dc1-b").neverTells("keeps")
		line := lineForSites.FindStringSubmatch(top.root.ends(1, "group remove prod dc1-a").err.String())
		if line == nil {
			t.Fatal("the refusal has no line")
		}
		low.tryQuoted(line[2]).exits(0)
		top.root.do("group show prod").prints("dc1-c").lacks("dc1-a,", "dc1-[")
		top.root.do("group remove prod dc1-a")
	})
}

func TestRefusalNamesNoMachineThatItsCallerMayNotRead(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", `
- {operators: ann, read: facts, targets: dc1-a}
- {operators: ann, methods: "groups.set,minion.set,token.create", targets: "*"}`)
		low := startOwningTree(top)
		low.root.do("group set web dc1-a,dc1-b")
		ann := top.login("ann")

		ann.ends(1, "group remove web dc1-*").
			tells("there: dominion group remove web dc1-a").neverTells("dc1-b", "dc1-[")
		ann.do("token create --name dc1-* --replace").tells("--name dc1-a").neverTells("dc1-b", "dc1-[")
		ann.ends(1, "machines set dc1-b address=").neverTells("site")
	})
}

func TestTopWithoutProvisioningNamesTheSiteOfANode(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		startOwningTree(top)
		top.root.ends(1, "node show dc1-a").tells("there: dominion node show dc1-a").neverTells("provisioning is " +
			"not enabled")
		top.root.ends(1, "node approve n0007").tells("kept at dc1; run there: dominion node approve n0007")
	})
}
