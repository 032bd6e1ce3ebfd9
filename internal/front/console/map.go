package console

import (
	"cmp"
	"context"
	"html/template"
	"path"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/delegation"
	"dominion/internal/front/admin"
	"dominion/internal/front/machinelist"
	"dominion/internal/front/picture"
	"dominion/internal/front/ui"
	"dominion/internal/work/mistake"
)

// maxNamed limits the machines that the map names below one overlord.
const maxNamed = 120

type mapPage struct {
	Name, Via    string
	Above        []crumb
	Wide, Narrow template.HTML
	Silent       ui.Table // Each row has a path and a reason.
	Notices      []*apipb.Notice
	Own          []machinelist.Machine // These are directly below the overlord, those with trouble first.
	OwnCount     int
	HasSubs      bool
}

type crumb struct{ Name, Link string }

func (c *Console) showMap(ctx context.Context, r *request) (view, error) {
	v := view{template: "map", title: "Map", section: "map", every: pulseEvery}
	l, err := r.listMachines(ctx)
	if err != nil {
		return v, err
	}
	at, cutOff, walked := r.query.Get("at"), false, ""
	node := l.Map(r.pulse.status.GetName())
	d := mapPage{Via: cmp.Or(at, "/"), HasSubs: l.Tree != nil, Notices: l.Tree.GetSummary().GetNotices()}
	for name := range strings.FieldsFuncSeq(at, func(r rune) bool { return r == '/' }) {
		i := slices.IndexFunc(node.Below, func(n delegation.Node) bool { return n.Name == name })
		if i < 0 {
			return v, call.Errorf(call.NotFound, "overlord %q not found", at)
		}
		d.Above = append(d.Above, crumb{node.Name, link("/map", "at", walked)})
		cutOff, node, walked = cutOff || node.Life == delegation.Silent, &node.Below[i], path.Join(walked, name)
	}
	for _, o := range l.Tree.GetSummary().GetOverlords() {
		if o.GetProblem() != "" && len(d.Silent) < maxRecents {
			d.Silent = append(d.Silent, []string{o.GetPath(), ui.Shorten(o.GetProblem(), 300)})
		}
	}
	d.Name = node.Name
	d.listOwnMachines(l, at)
	for narrow, to := range map[bool]*template.HTML{false: &d.Wide, true: &d.Narrow} {
		var svg strings.Builder
		opt := picture.Options{Narrow: narrow, Link: func(below string) string {
			return link("/map", "at", path.Join(at, below))
		}}
		if err := picture.DrawMap(&svg, node, cutOff, opt); err != nil {
			return v, err
		}
		*to = template.HTML(svg.String()) //nolint:gosec // html/template has escaped it.
	}
	v.data = d
	return v, nil
}

func (d *mapPage) listOwnMachines(l *machineList, via string) {
	for _, connected := range []bool{false, true} {
		for _, m := range l.Machines {
			if m.Via != via || m.Connected != connected {
				continue
			}
			if d.OwnCount++; len(d.Own) < maxNamed {
				d.Own = append(d.Own, m)
			}
		}
	}
}

func (c *Console) buildMap(ctx context.Context, _ *request) (outcome, error) {
	q := Question{
		Command: c.commandLine("map", "build", "--append"),
		Summary: "add the machines that answer to the map",
	}
	if err := c.confirm(ctx, q); err != nil {
		return outcome{}, err
	}
	m, err := c.conn.BuildMap(ctx, client.MapOptions{Append: true, Observe: func(line string, isWarning bool) {
		if isWarning {
			mistake.Note(ctx, admin.WithoutMapAdvice(line))
		}
	}})
	if err != nil {
		return outcome{}, err
	}
	return q.report(admin.DescribeBuiltMap(m, "not responding"), nil)
}
