package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// Maintainer makes one change to the maintenance at an overlord, and says what becomes of the earlier periods.
type Maintainer struct {
	conn     *client.Conn
	operator string
	before   maintenance.Table
}

// MaintenanceChange is the outcome of a Maintainer's work.
type MaintenanceChange struct {
	Periods   maintenance.Table // Periods were begun, planned or ended.
	Staying   nameset.Set       // Staying has the machines that another period keeps in maintenance after an end.
	Notes     []string          // Notes are lines about earlier periods. They are not escaped.
	Jobs      []string          // Jobs start nothing more on the machines.
	Unreached []*apipb.Unreached
	Steps     []document.StoppedSteps // Steps are the lists that may have begun, also those of schedules.
}

// NewMaintainer reads the present periods.
func NewMaintainer(ctx context.Context, conn *client.Conn) (*Maintainer, error) {
	m := &Maintainer{conn: conn, operator: conn.Login().Operator}
	if conn.Local() {
		m.operator = "root" // Only root may use the socket.
	}

	var err error
	m.before, err = readOwnPeriods(ctx, conn)
	if err != nil && call.CodeOf(err) != call.Denied { // The change itself names the right that is missing.
		return nil, err
	}
	return m, nil
}

// readOwnPeriods returns the begun and planned periods that were set at the overlord itself. Only these can be changed.
func readOwnPeriods(ctx context.Context, conn *client.Conn) (maintenance.Table, error) {
	resp, err := conn.Maintenance.ListMaintenance(ctx, &apipb.ListMaintenanceRequest{All: true})
	if err != nil {
		return nil, err
	}
	return readPeriods(resp)
}

// ListMaintenance returns the begun and planned periods of some machines, or of all if there are none. With inTree they
// include those that were set at sub-overlords. They are in the order of their machines.
func ListMaintenance(
	ctx context.Context, conn *client.Conn, machines []string, inTree bool,
) (list []document.SitePeriod, _ *apipb.Coverage, _ error) {
	ask := &apipb.ListMaintenanceRequest{Machines: target.Fold(machines), All: true, Delegate: inTree}
	resp, err := conn.Maintenance.ListMaintenance(ctx, ask)
	if err != nil {
		return nil, nil, err
	}

	bySite := make(map[string]*apipb.MaintenanceList)
	for i, m := range slices.Concat(resp.GetMaintenance(), resp.GetPlanned()) {
		part := cmp.Or(bySite[m.GetSite()], new(apipb.MaintenanceList))
		bySite[m.GetSite()] = part
		if i < len(resp.GetMaintenance()) {
			part.Maintenance = append(part.Maintenance, m)
		} else {
			part.Planned = append(part.Planned, m)
		}
	}

	for _, site := range slices.Sorted(maps.Keys(bySite)) {
		periods, err := readPeriods(bySite[site])
		if err != nil {
			return nil, nil, err
		}
		list = append(list, document.ListSitePeriods(site, periods)...)
	}
	slices.SortStableFunc(list, func(a, b document.SitePeriod) int { return cmp.Compare(a.Machines[0], b.Machines[0]) })
	return list, resp.GetCoverage(), nil
}

func readPeriods(answer *apipb.MaintenanceList) (maintenance.Table, error) {
	list, err := client.MaintenanceOf(slices.Concat(answer.GetMaintenance(), answer.GetPlanned())...)
	t := make(maintenance.Table)
	for i, m := range list {
		p := maintenance.Period{Since: m.Since.UTC(), Until: m.Until.UTC(), By: m.Operator, Reason: m.Reason}
		p.IsPlanned = i >= len(answer.GetMaintenance())
		for _, name := range m.Names {
			t[name] = append(t[name], p)
		}
	}
	return t, err
}

// Begin begins a maintenance of some machines now, or plans one if at is not zero.
func (m *Maintainer) Begin(
	ctx context.Context, machines []string, at time.Time, length time.Duration, reason string,
) (out MaintenanceChange, err error) {
	next, err := maintenance.Plan(time.Now(), at, length, m.operator, reason)
	if err != nil {
		return out, call.Errorf(call.Invalid, "%v", err)
	}
	earlier, replaced := m.before.SelectMachines(machines), m.before.FindReplaced(machines, next)
	mistake.Report(ctx, findShortened(replaced, next)...)
	if err := mistake.Refuse(ctx); err != nil {
		return out, err
	}

	kept := earlier.Without(replaced)
	out.Notes = slices.Concat(DescribePeriods("replaced", earlier.Without(kept)), DescribePeriods("kept", kept))
	if len(machines) == 0 {
		return out, nil
	}

	var running []*apipb.RunningSteps
	if !next.IsPlanned {
		running = listRunningSteps(ctx, m.conn, &apipb.ListRunningStepsRequest{Maintained: target.Fold(machines)})
	}
	resp, err := m.conn.Maintenance.BeginMaintenance(ctx, &apipb.BeginMaintenanceRequest{
		Machines: target.Fold(machines), LengthMs: uint64(length.Milliseconds()), Reason: reason,
		AtMs: apipb.Millis(at),
	})
	if err != nil {
		return out, err
	}

	answer := &apipb.MaintenanceList{Maintenance: []*apipb.Maintenance{resp.GetMaintenance()}}
	if next.IsPlanned {
		answer = &apipb.MaintenanceList{Planned: answer.Maintenance}
	}
	begun, err := readPeriods(answer)
	out.Periods, out.Jobs, out.Unreached = begun, resp.GetJobs(), resp.GetUnreached()
	out.Steps = explainMaintained(running)
	return out, err
}

// findShortened returns a likely mistake for each longer period that next would replace with another reason.
func findShortened(replaced maintenance.Table, next maintenance.Period) (texts []string) {
	for _, p := range replaced.ListPeriods() {
		if p.Until.After(next.Until) && p.Reason != "" && next.Reason != "" && p.Reason != next.Reason {
			texts = append(texts, fmt.Sprintf("this shortens the maintenance of %s %s; if that work is done, "+
				"remove that maintenance first", phrase.ReadableNames(p.Machines), p.Period))
		}
	}
	return texts
}

// End ends or cancels a maintenance. It sets e.By itself.
func (m *Maintainer) End(ctx context.Context, e maintenance.Ending) (out MaintenanceChange, err error) {
	e.By = m.operator
	meant := m.before.FindEnded(e)
	mistake.Report(ctx, findStrayEnds(e, meant, m.before.SelectMachines(e.Machines).Without(meant))...)
	if err := mistake.Refuse(ctx); err != nil {
		return out, err
	}

	resp, err := m.conn.Maintenance.EndMaintenance(ctx, &apipb.EndMaintenanceRequest{
		Machines: target.Fold(e.Machines), Planned: e.IsPlanned, AtMs: apipb.Millis(e.At),
	})
	if err != nil {
		return out, err
	}
	if out.Periods, err = readPeriods(resp); err != nil {
		return out, err
	}

	mistake.Note(ctx, resp.GetHints()...)

	ended := out.Periods.ListPeriods()
	isAsTyped := len(ended) == 1 && ended[0].By == m.operator && len(ended[0].Machines) == len(e.Machines)
	if !isAsTyped {
		out.Notes = DescribePeriods("ended", out.Periods)
	}
	kept := m.before.SelectMachines(e.Machines).Without(out.Periods)
	out.Notes = append(out.Notes, DescribePeriods("kept", kept)...)
	hasBegun := func(_ string, p maintenance.Period) bool { return !p.IsPlanned }
	out.Staying = nameset.Of(kept.Select(hasBegun).ListMachines()...)
	return out, nil
}

// findStrayEnds returns a likely mistake for each period that would end in place of the operator's own, which has
// expired or is kept. A long repair counts under the same name too, because all users of sudo are one operator.
func findStrayEnds(e maintenance.Ending, meant, kept maintenance.Table) (texts []string) {
	isWider := len(meant) < len(e.Machines)
	isMuchWider := 2*len(meant) <= len(e.Machines) // A few machines may have left one's own period early.
	isOwn := func(_ string, p maintenance.Period) bool { return p.By == e.By && p.IsPlanned == e.IsPlanned }
	keepsOwn := len(kept.Select(isOwn)) > 0

	for _, p := range meant.ListPeriods() {
		var whose string
		switch {
		case p.By != e.By && (isWider || keepsOwn):
			whose = "another operator's"
		case isMuchWider && !p.IsPlanned && time.Until(p.Until) > 24*time.Hour:
			whose = "the long"
		default:
			continue
		}
		texts = append(texts, fmt.Sprintf("this ends %s maintenance of %s %s; specify only the machines that you mean",
			whose, phrase.ReadableNames(p.Machines), p.Period))
	}
	return texts
}

// DescribePeriods returns a line for each period, which begins with a word for what became of it.
func DescribePeriods(word string, t maintenance.Table) (lines []string) {
	for _, p := range t.ListPeriods() {
		names := phrase.ReadableNames(p.Machines)
		lines = append(lines, fmt.Sprintf("%s the maintenance of %s %s", word, names, p.Period))
	}
	return lines
}
