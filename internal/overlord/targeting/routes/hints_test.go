package routes

import (
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"dominion/api/apimap"
	"dominion/api/apipb"
	"dominion/delegation"
	"dominion/internal/overlord/shared/coretest"
)

func TestOrderByTheMapNamesWhatItMisses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		top, mid := newSite(t, "top"), newSite(t, "mid")
		top.join("web1", nil, nil)
		top.join("web2", nil, nil)
		top.Fleet.Enrolled("web3")
		top.join("mid", mid.answer, nil)
		top.Fleet.EnrolledSub("offline")
		built := must(delegation.New(delegation.Node{Name: "top", Below: []delegation.Node{
			{Name: "web1"},
			{Name: "mid", Overlord: true, Life: delegation.Silent, Problem: "no answer"},
			{Name: "offline", Overlord: true, Life: delegation.Silent, Problem: "no answer"},
		}}))
		coretest.WriteFile(t, top.Core, fileMap, "{mid, offline, web1}")
		found := &apipb.MapResponse{Map: apimap.Encode(built), BuiltMs: 1}
		coretest.WriteFile(t, top.Core, fileMapFound, string(must(proto.Marshal(found))))

		mid.join("db1", nil, nil)
		coretest.SetGroup(t, top.Core, "spared", "web3")
		coretest.SetGroup(t, top.Core, "below", "web1")
		coretest.SetGroup(t, mid.Core, "below", "db1")
		must(top.summary())

		const unheard = "the machines below offline are not known yet"
		const lacks, fix = "left out, because they are missing from the map: ", "; run: dominion map build --append"
		for target, want := range map[string][]string{
			"*":         {lacks + "db1,web[2,3]" + fix, unheard},
			"*!@spared": {lacks + "db1,web2" + fix, unheard},
			"@below":    {lacks + "db1" + fix, unheard},
			"db*":       {lacks + "db1" + fix, unheard},
			"web1":      nil,
			"web1,web2": nil, // The order reports web2 as unknown.
		} {
			wantLines(t, target, must(top.byFile(target)).GetHints(), want...)
		}
	})
}
