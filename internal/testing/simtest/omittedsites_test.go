package simtest

import (
	"strings"
	"testing"
)

func TestFuncNamesTheMachinesThatItLeavesOutInOneLine(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		startOwningTree(top)
		for _, line := range []string{
			"func * ping", "func * call test ping", "func * list_minions", "func-down-hosts", "func m*;dc1-* ping",
			"func * grep -m test -m users nothing", // Other modules would search the real host, for seconds.
		} {
			c := top.root.do(line).lacks("dc1-").tells("dc1-a,dc1-b; add --delegate")
			if strings.Count(c.err.String(), "--delegate") != 1 {
				t.Errorf("want one line about --delegate: %s", c)
			}
		}
		top.root.ends(4, "func dc1-* ping").tells("dc1-a,dc1-b; add --delegate")
		top.root.do("func -e dc1-b * ping").tells("dc1-a;")
		top.root.do("func m* ping").neverTells("func:")
		top.root.do("func -e dc1-* * call test ping").neverTells("func:")
	})
}

func TestFuncDelegatesWithoutABuiltMap(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		startOwningTree(top)
		for _, line := range []string{"func * call -d test ping", "func * list_minions -d", "func --delegate * ping"} {
			top.root.do(line).prints("m01", "dc1-a", "dc1-b").neverTells("func:")
		}
		top.root.try("map show --built").tells("has no map yet")
	})
}

// ownStoreLists read only the store of the overlord that they ask.
var ownStoreLists = []string{"job list", "audit list", "token list", "schedule list", "rule list"}

func TestListsOfOneStoreNameTheSitesThatTheyOmit(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startOwningTree(top)
		top.root.do("run dc1-a --comment from-the-top -- true")
		top.login("bob").do("run dc1-a --comment from-the-site --context bob --overlord " + low.Address + " -- true")

		for _, line := range ownStoreLists {
			top.root.do(line).tells("kept at dc1; run there: dominion " + line + "\n")
		}
		top.root.ends(1, "token show 1a2b3c4d").tells("kept at dc1")

		top.root.do("group set web dc1-a")
		for _, line := range []string{"job list dc1-a", "job list @web", "audit list --machine dc1-a,m01"} {
			c := top.root.ends(3, line).prints("from-the-top").lacks("from-the-site").tells("the site dc1 keeps")
			low.tryQuoted(lineForSites.FindStringSubmatch(c.err.String())[2]).exits(0).prints("from-the-site")
		}
		top.root.do("job list dc1-*").tells("the site dc1 keeps")
		top.root.do("job list m01").neverTells("dc1")
		top.root.do("audit list --machine m*").neverTells("dc1")

		low.Down()
		top.bubble.Settle()
		top.root.ends(3, "job list dc1-a").prints("from-the-top").tells("the site dc1 keeps")
	})
}

func TestFlatFleetHearsNothingOfSites(t *testing.T) {
	simulate(t, func(t *testing.T, top *site) {
		top.start(1)
		for _, line := range append([]string{
			"job list m01", "token create --name m01", "audit verify --fleet", "func * ping", "status",
		}, ownStoreLists...) {
			top.root.do(line).neverTells("site", "kept at", "--delegate").lacks("lack the data")
		}
	})
}

func TestAdministrationAtTheTopNamesTheSite(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		low := startOwningTree(top)
		top.root.do("token create --name dc1-a").tells("the site dc1 already has dc1-a")
		top.root.do("token create --name dc1-*").neverTells("site")
		top.root.do("token create --name m02").neverTells("site")

		top.root.do("backup top.tar.gz").tells("kept at dc1; run there: dominion backup top.tar.gz")
		top.root.try("status").prints("backups here lack the data of dc1")

		top.root.ends(1, "audit explain dc1-a").tells("the site dc1 keeps", "there: dominion audit explain dc1-a")
		top.root.ends(4, "audit explain nobody").neverTells("site")
		top.root.ends(1, "cluster set-master dc1-a").tells("a cluster covers the machines of one overlord")

		top.root.do("audit verify")
		top.root.ends(3, "audit verify --fleet").prints("the machines below dc1 were not compared")
		low.Down()
		top.bubble.Settle()
		top.root.ends(3, "audit verify --fleet -o json").prints(`"sub_overlords": "dc1"`)
	})
}
