package machinelist

import (
	"cmp"
	"context"
	"path"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/delegation"
	"dominion/internal/text/phrase"
)

// Survey has the machines of every level that an overlord can list.
type Survey struct {
	Machines []Machine // They are sorted by name, and have their groups.
	// Tree is the overlord's answer. It is nil if there is no sub-overlord.
	Tree *apipb.TreeMinionsResponse
}

// Take asks for all machines. status is the overlord's, and may be brief.
func Take(ctx context.Context, conn *client.Conn, status *apipb.StatusResponse, facts bool) (Survey, error) {
	ask := &apipb.MinionsRequest{Facts: facts}
	if status.GetSubOverlords() > 0 {
		resp, err := conn.Tree.Minions(ctx, &apipb.TreeMinionsRequest{Minions: ask, Groups: true})
		if err != nil {
			return Survey{}, err
		}
		return Survey{OfTree(resp), resp}, nil
	}
	resp, err := conn.Fleet.Minions(ctx, ask)
	if err != nil {
		return Survey{}, err
	}
	s := Survey{Machines: Of(resp)}
	return s, AddGroups(ctx, conn, s.Machines)
}

// DescribeGaps says what a list of the whole tree lacks.
func DescribeGaps(s *apipb.TreeSummary) (notes []string) {
	var unmapped, brief []string
	for _, o := range s.GetOverlords() {
		switch {
		case o.GetProblem() != "" && o.GetMachines() == 0:
			unmapped = append(unmapped, path.Base(o.GetPath()))
		case o.GetBrief():
			brief = append(brief, path.Base(o.GetPath()))
		}
	}
	if len(unmapped) > 0 {
		notes = append(notes,
			"no response from "+phrase.ReadableNames(unmapped)+", whose machines are unknown, so machines may be "+
				"missing")
	}
	if len(brief) > 0 {
		notes = append(notes, "only machine names and states were received from "+phrase.ReadableNames(brief)+
			": an overlord on the route was restored, or cannot read its store")
	}
	return notes
}

// Map arranges the machines as a tree below an overlord of the given name. A machine is silent if it is away, and
// unasked if it is unreachable.
func (s Survey) Map(name string) *delegation.Node {
	below, problems := make(map[string][]*Machine), make(map[string]string)
	for i := range s.Machines {
		m := &s.Machines[i]
		below[m.Via] = append(below[m.Via], m)
	}
	for _, o := range s.Tree.GetSummary().GetOverlords() {
		problems[o.GetPath()] = o.GetProblem()
	}
	var list func(via string) []delegation.Node
	list = func(via string) []delegation.Node {
		nodes := make([]delegation.Node, len(below[via]))
		machines := below[via]
		delete(below, via) // A place is listed once, whatever a sub-overlord has made up.
		for i, m := range machines {
			at := path.Join(via, m.Name)
			n := delegation.Node{Name: m.Name, Life: delegation.Alive, Overlord: m.Overlord, Below: list(at)}
			switch n.Problem = cmp.Or(problems[at], m.Problem); {
			case m.Unreachable:
				n.Life = delegation.Unasked
			case !m.Connected || problems[at] != "":
				n.Life = delegation.Silent
			}
			nodes[i] = n
		}
		return nodes
	}
	return &delegation.Node{Name: name, Life: delegation.Alive, Overlord: true, Below: list("")}
}
