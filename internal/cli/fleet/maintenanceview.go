package fleet

import (
	"cmp"
	"slices"

	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/maintenance"
	"dominion/target"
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
			m.printNotes(admin.DescribePeriods("left out", maintenance.TableOf(p.Machines, p.Period)))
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

func (m *maintaining) printNotes(notes []string) {
	for _, note := range notes {
		m.a.Note("dominion maintenance: %s", ui.EscapeLine(note))
	}
}

// showChange prints the maintenance that was begun, planned, ended or cancelled.
func (m *maintaining) showChange(c admin.MaintenanceChange) error {
	defer m.printNotes(c.Notes)

	switch {
	case m.a.Output == cli.OutJSON && !m.a.CSV && (m.end || m.cancel):
		return m.a.Document(document.MaintenanceList{
			Maintenance: document.PeriodsOf(c.Periods), Unreachable: m.which.Undecided,
		})
	case m.a.Output != cli.OutText && (m.end || m.cancel || m.here):
		return cli.List(m.a.App, "maintenance", document.PeriodsOf(c.Periods), nil, nil)
	case m.a.Output != cli.OutText:
		return m.a.Document(document.MaintenanceBegun{
			Maintenance: document.PeriodsOf(c.Periods), Jobs: append([]string{}, c.Jobs...),
			MayRun: document.UnreachedOf(c.Unreached), Steps: c.Steps, Unreachable: m.which.Undecided,
		})
	case m.end && len(c.Periods) == 0 && len(c.Notes) > 0:
		return m.a.Text("there was no maintenance to end; for a planned one, give --cancel\n")
	case m.end && len(c.Periods) == 0:
		return m.a.Text("there was no maintenance to end\n")
	case m.end:
		return m.showEnded(c)
	case m.cancel && len(c.Periods) == 0:
		return m.a.Text("there was no such planned maintenance; for one that has begun, write remove\n")
	case m.cancel:
		return m.a.Text("cancelled the planned maintenance of %s\n", m.a.Fold(c.Periods.ListMachines()))
	}
	return m.showBegun(c)
}

// showEnded prints as ended only the machines that are free now.
func (m *maintaining) showEnded(c admin.MaintenanceChange) error {
	var text string
	if free := nameset.Of(c.Periods.ListMachines()...).Without(c.Staying); free.Len() > 0 {
		text = "ended the maintenance of " + m.a.Fold(free.List()) + "\n"
	}
	if c.Staying.Len() > 0 {
		text += "still in another maintenance: " + m.a.Fold(c.Staying.List()) + "\n"
	}
	return m.a.Text("%s", text)
}

func (m *maintaining) showBegun(c admin.MaintenanceChange) error {
	for _, p := range c.Periods.ListPeriods() {
		if err := m.a.Text("%s: in maintenance %s\n", target.Readable(target.Fold(p.Machines)), p.Period); err != nil {
			return err
		}
	}

	stopped := ui.Table(admin.DescribeStoppedSteps(c.Steps))
	for _, job := range c.Jobs {
		if slices.ContainsFunc(c.Steps, func(s document.StoppedSteps) bool { return s.Job == job }) {
			stopped = append(stopped, []string{"ended", "waiting calls of job " + job})
			continue
		}
		stopped = append(stopped, []string{"ended", "waiting calls of job " + job + "; a running one goes on"})
	}
	for _, u := range c.Unreached {
		stopped = append(stopped, []string{"MAY RUN", cli.UnreachedLine(u)})
	}
	return m.a.Write([]byte(m.a.FormatAdvice(stopped)))
}
