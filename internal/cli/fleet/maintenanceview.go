package fleet

import (
	"cmp"

	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/text/phrase"
	"dominion/internal/work/maintenance"
)

// showList prints periods. Planned ones stand apart, since scripts take each row for a machine that is out now.
func (m *maintaining) showList(periods []document.SitePeriod, scope listScope) error {
	var begun, planned []document.SitePeriod
	for _, p := range periods {
		if p.IsPlanned {
			planned = append(planned, p)
		} else {
			begun = append(begun, p)
		}
	}

	switch {
	case m.a.Output == cli.OutJSON && !m.a.CSV:
		return m.a.Document(document.MaintenanceList{
			Maintenance: document.SitePeriodsOf(begun), Planned: document.SitePeriodsOf(planned),
			Unreachable: m.which.Undecided,
		})
	case m.a.Output != cli.OutText:
		for _, p := range planned {
			m.a.NoteWarnings(m.cmd, admin.DescribePeriods("left out", maintenance.TableOf(p.Machines, p.Period)))
		}
		return cli.List(m.a.App, "maintenance", document.SitePeriodsOf(begun), nil, nil)
	}

	head := scope.addSiteCell([]string{"MACHINES", "UNTIL", "BY", "REASON"}, "SITE")
	err := cli.List(m.a.App, "", begun, head, func(p document.SitePeriod) []string {
		return scope.addSiteCell([]string{m.a.Fold(p.Machines), phrase.StampOf(&p.Until), p.By, p.Reason}, p.Site)
	})
	if err != nil || len(planned) == 0 {
		return err
	}

	head = scope.addSiteCell([]string{"PLANNED", "FROM", "UNTIL", "BY", "REASON"}, "SITE")
	return cmp.Or(m.a.Text("\n"), cli.List(m.a.App, "", planned, head, func(p document.SitePeriod) []string {
		row := []string{m.a.Fold(p.Machines), phrase.StampOf(&p.Since), phrase.StampOf(&p.Until), p.By, p.Reason}
		return scope.addSiteCell(row, p.Site)
	}))
}

// showChange prints the maintenance that was begun, planned, ended or cancelled.
func (m *maintaining) showChange(c admin.MaintenanceChange) error {
	if m.a.Output == cli.OutText {
		return m.a.ShowOutcome(m.cmd, m.describeChange(c), nil)
	}
	defer m.a.NoteWarnings(m.cmd, c.Notes)

	switch {
	case m.a.Output == cli.OutJSON && !m.a.CSV && (m.end || m.cancel):
		return m.a.Document(document.MaintenanceList{
			Maintenance: document.PeriodsOf(c.Periods), Unreachable: m.which.Undecided,
		})
	case m.end || m.cancel || m.here:
		return cli.List(m.a.App, "maintenance", document.PeriodsOf(c.Periods), nil, nil)
	}
	err := m.a.Document(document.MaintenanceBegun{
		Maintenance: document.PeriodsOf(c.Periods), Jobs: append([]string{}, c.Jobs...),
		MayRun: document.UnreachedOf(c.Unreached), Steps: c.Steps, Unreachable: m.which.Undecided,
	})
	return cmp.Or(err, cli.ExitIfMayRun(len(c.Unreached) > 0))
}

func (m *maintaining) describeChange(c admin.MaintenanceChange) admin.Outcome {
	switch {
	case m.end:
		return c.DescribeEnded(m.a.Fold)
	case m.cancel:
		return c.DescribeCancelled(m.a.Fold)
	}
	return c.DescribeBegun()
}
