package nodes

import (
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/provision"
	"dominion/internal/provision/nodefile"
	"dominion/internal/text/input"
	"dominion/target"
)

// importBoot has the flags that decide how imported nodes boot.
type importBoot struct {
	mode     string
	yesCount uint32
}

func (b *importBoot) addFlags(cmd *cobra.Command) {
	addBootFlag(cmd, &b.mode, "the boot `MODE` of new nodes: provision, local or hold")
	addArmedCountFlag(cmd, &b.yesCount)
}

// makeRow is ImportRow with the mode of --boot, unless the file keeps the node from being provisioned.
func (b *importBoot) makeRow(n nodefile.Node) *apipb.NodeImport {
	row := ImportRow(n)
	isLeftToFlag := row.Boot == nil || row.GetBoot() == string(provision.BootProvision)
	if b.mode != "" && isLeftToFlag {
		row.Boot = new(input.Lower(b.mode))
		row.BootIfNew = true
	}
	return row
}

// omitFileProvision returns a copy of the request in which only --boot asks for provisioning. A file may list an
// installed server under a name that the overlord does not know.
func omitFileProvision(req *apipb.ImportNodesRequest) *apipb.ImportNodesRequest {
	req = proto.CloneOf(req)
	for _, row := range req.GetNodes() {
		if !row.GetBootIfNew() && row.GetBoot() == string(provision.BootProvision) {
			row.Boot = nil
		}
	}
	return req
}

// noteKeptModes names the nodes that did not get the boot mode of their rows.
func noteKeptModes(a *cli.App, req *apipb.ImportNodesRequest, resp *apipb.ImportNodesResponse) {
	byWanted := make(map[string][]string)
	rows, results := req.GetNodes(), resp.GetNodes()
	for i := range min(len(rows), len(results)) {
		wanted, n := rows[i].GetBoot(), results[i].GetNode()
		if wanted != "" && wanted != n.GetBoot() {
			byWanted[wanted] = append(byWanted[wanted], n.GetName())
		}
	}
	for _, mode := range slices.Sorted(maps.Keys(byWanted)) {
		a.Note("known nodes and enrolled machines boot as before; to change that, run: dominion node set '%s' boot=%s",
			target.Fold(byWanted[mode]), mode)
	}
}
