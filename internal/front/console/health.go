package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/machine/event"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/phrase"
	"dominion/target"
)

const (
	maxQueued     = 100 // So many open jobs of a machine are asked for.
	maxCheckLines = 5

	verdictPending = "checking…"

	localMaintenance = "dominion.maintenance" // Agents give this name to the event of their own maintenance.
)

// The levels of a check. They are also classes of console.css.
const (
	levelOK       = "ok"
	levelNote     = "open" // Nothing is wrong, but the operator should know.
	levelWarning  = "warning"
	levelCritical = "critical"
	levelUnknown  = "unsure"
)

// check is one row of a machine's health.
type check struct {
	ID, Title      string
	Level, Verdict string
	Lines          []checkLine
	More           int // More counts the lines that are left out.
}

// checkLine is a detail of a check. Name and Text may be empty, and Link belongs to Name.
type checkLine struct {
	Name, Link, Text string
	Time             *time.Time
}

func newCheck(level, verdict string, lines ...checkLine) check {
	shown := min(len(lines), maxCheckLines)
	return check{Level: level, Verdict: verdict, Lines: lines[:shown], More: len(lines) - shown}
}

func newUnknown(why error) check {
	if errors.Is(why, errPending) {
		return newCheck(levelUnknown, verdictPending)
	}
	return newCheck(levelUnknown, "unknown", checkLine{Text: describeError(why)})
}

// withDoubt returns a check whose data may be incomplete. It cannot be fine then. A nil doubt changes nothing.
func (c check) withDoubt(doubt error) check {
	switch {
	case doubt == nil:
	case c.Level == levelOK:
		return newUnknown(doubt)
	case c.Level != levelUnknown && !errors.Is(doubt, errPending):
		c.Lines = append(c.Lines, checkLine{Text: "This may be incomplete: " + describeError(doubt)})
	}
	return c
}

// health has the checks of a machine, in the order of its page.
type health []check

// Summary says which checks need a look, and which are unknown.
func (h health) Summary() string {
	var wrong, unknown, sentences []string
	for _, c := range h {
		switch c.Level {
		case levelWarning, levelCritical:
			wrong = append(wrong, strings.ToLower(c.Title))
		case levelUnknown:
			unknown = append(unknown, strings.ToLower(c.Title))
		}
	}

	if len(wrong) > 0 {
		sentences = append(sentences, "Needs attention: "+strings.Join(wrong, ", ")+".")
	}
	if len(unknown) > 0 {
		sentences = append(sentences, "Unknown: "+strings.Join(unknown, ", ")+".")
	}
	return cmp.Or(strings.Join(sentences, " "), "No problems found.")
}

// judge returns the health of the reader's machine by the replies so far.
func (h *healthReader) judge(m machinelist.Machine, p *pulse) health {
	_, hiddenJobs := h.findHidden()
	if m.Via != "" && hiddenJobs == nil {
		hiddenJobs = errors.New("jobs started at its sub-overlord are listed only there")
	}
	queued := h.checkJobs().withDoubt(hiddenJobs)
	queued.ID, queued.Title = "queued", "Queued work"
	return append(h.judgeState(m, p), queued)
}

// judgeState returns the checks that can need attention.
func (h *healthReader) judgeState(m machinelist.Machine, p *pulse) (all health) {
	add := func(id, title string, c check) {
		c.ID, c.Title = id, title
		all = append(all, c)
	}
	var offline error
	if !m.Connected {
		offline = errors.New("the machine's state is " + stateOf(m))
	}
	hiddenFacts, _ := h.findHidden()

	if state := stateOf(m); state != "online" {
		add("agent", "Agent", newCheck(levelCritical, state, checkLine{Text: m.Problem}))
	} else if m.Problem != "" {
		add("agent", "Agent", newCheck(levelCritical, "refuses orders", checkLine{Text: m.Problem}))
	}
	add("events", "Events", checkEvents(m.Name, p).withDoubt(cmp.Or(offline, hiddenFacts)))
	if offline != nil {
		add("services", "Services", newUnknown(offline))
	} else {
		add("services", "Services", h.checkServices())
	}
	add("updates", "Security updates", h.checkUpdates(offline))
	add("reboot", "Reboot", h.checkReboot(offline))
	add("maintenance", "Maintenance", checkMaintenance(m, p).withDoubt(cmp.Or(offline, findEventDoubt(p), hiddenFacts)))
	return all
}

// findHidden says why the overlord's lists may lack events of the machine, and why they may lack its jobs.
func (h *healthReader) findHidden() (facts, jobs error) {
	rights, err := h.rights.load()
	if err != nil {
		return err, err
	}

	if !rights.GetFacts() {
		facts = errors.New("you need the right \"read: facts\" on this machine")
	}
	if !rights.GetJobs() {
		jobs = errors.New("you need the right \"read: jobs\" on this machine")
	}
	return facts, jobs
}

// findEventDoubt says why the list of open events may be incomplete.
func findEventDoubt(p *pulse) error {
	if len(p.events) > maxOpenEvents {
		return errors.New("the fleet has too many open events")
	}
	return p.lack
}

func isAbout(e document.Event, machine string) bool {
	return e.Machine == machine || target.Contains(e.Machines, machine)
}

func checkEvents(machine string, p *pulse) check {
	level := levelWarning
	var lines []checkLine
	for _, e := range p.events {
		if !isAbout(e, machine) {
			continue
		}
		if e.Level == event.Critical {
			level = levelCritical
		}
		e = describeEvent(e)
		text := strings.TrimSuffix(e.Text+" · "+e.Value, " · ")
		lines = append(lines, checkLine{Name: e.Name, Link: "/events", Text: text, Time: e.Since})
	}

	doubt := findEventDoubt(p)
	if len(lines) == 0 {
		return newCheck(levelOK, "none open").withDoubt(doubt)
	}
	return newCheck(level, fmt.Sprint(len(lines), " open"), lines...).withDoubt(doubt)
}

func (h *healthReader) checkServices() check {
	found, err := h.services.load()
	if err != nil {
		return newUnknown(err)
	}
	if !found.GetChecked() {
		return newUnknown(errors.New(found.GetReason()))
	}

	var lines []checkLine
	for _, name := range found.GetFailed() {
		lines = append(lines, checkLine{Name: name, Text: "has failed"})
	}
	for _, name := range found.GetRestarted() {
		lines = append(lines, checkLine{Name: name, Text: "was just restarted by systemd"})
	}

	switch failed := len(found.GetFailed()); {
	case failed > 0:
		return newCheck(levelCritical, fmt.Sprint(failed, " failed"), lines...)
	case len(lines) > 0:
		return newCheck(levelWarning, fmt.Sprint(len(lines), " restarted"), lines...)
	}
	return newCheck(levelOK, "none failed")
}

var byLastScan = checkLine{Text: "as of the last scan, which may be a few minutes old"}

// findInventoryDoubt says why a section may not be the present state of a machine.
func findInventoryDoubt(doc document.Inventory, machine string) error {
	if why, isUnknown := doc.Unknown[machine]; isUnknown {
		return errors.New(why)
	}
	if at, isStale := doc.Stale[machine]; isStale {
		return errors.New("its last report is from " + phrase.StampOf(&at))
	}
	return nil
}

func (h *healthReader) checkUpdates(offline error) check {
	doc, err := h.updates.load()
	doubt := cmp.Or(err, findInventoryDoubt(doc, h.name), offline)
	if doubt == nil && !doc.Lists.AreCurrent(h.name, time.Now()) {
		doubt = errors.New("its package lists are over a week old, frozen, or of unknown age")
	}
	if len(doc.Items) == 0 {
		return newCheck(levelOK, "none waiting", byLastScan).withDoubt(doubt)
	}

	all := link("/inventory", "target", h.name, "section", inventory.Security)
	var lines []checkLine
	for _, item := range doc.Items {
		lines = append(lines, checkLine{Name: item.Name, Link: all, Text: item.Value})
	}
	return newCheck(levelWarning, fmt.Sprint(len(lines), " waiting"), lines...).withDoubt(doubt)
}

func (h *healthReader) checkReboot(offline error) check {
	doc, err := h.reboot.load()
	doubt := cmp.Or(err, findInventoryDoubt(doc, h.name), offline)
	if len(doc.Items) == 0 {
		return newCheck(levelOK, "not required", byLastScan).withDoubt(doubt)
	}

	var lines []checkLine
	if packages := doc.Items[0].Value; packages != "yes" {
		lines = append(lines, checkLine{Text: "for " + packages})
	}
	return newCheck(levelWarning, "required", lines...).withDoubt(doubt)
}

// checkMaintenance knows of a maintenance that root has set on the machine only by its event.
func checkMaintenance(m machinelist.Machine, p *pulse) check {
	var lines []checkLine
	if m.Maintenance != nil {
		lines = append(lines, checkLine{Text: "It is " + m.Maintenance.String() + "."})
	}
	for _, e := range p.events {
		if e.Name == localMaintenance && isAbout(e, m.Name) {
			lines = append(lines, checkLine{Text: e.Text})
		}
	}

	if len(lines) == 0 {
		return newCheck(levelOK, "none")
	}
	return newCheck(levelWarning, "active", lines...)
}

func (h *healthReader) checkJobs() check {
	jobs, doubt := h.jobs.load()
	if len(jobs) == maxQueued {
		doubt = errors.New("it has too many running jobs")
	}

	var lines []checkLine
	for _, j := range jobs {
		if note, isQueued := describeQueued(j, h.name); isQueued {
			name := strings.TrimSpace(j.Method + " " + document.JobSummaryOf(&j).Arguments())
			lines = append(lines, checkLine{
				Name: name, Link: "/jobs/" + j.ID.String(), Text: "by " + j.Operator + note, Time: document.Time(j.Starts),
			})
		}
	}
	if len(lines) == 0 {
		return newCheck(levelOK, "none").withDoubt(doubt)
	}
	return newCheck(levelNote, phrase.Count(len(lines), "job"), lines...).withDoubt(doubt)
}

// describeQueued reports whether an open job of a machine may still lack that machine's result.
func describeQueued(j client.JobInfo, machine string) (note string, isQueued bool) {
	waiting, _ := target.Unfold(j.Waiting) // The client has validated the answer.
	hasResult := slices.Contains([]string{"ok", "failed", "unreachable", "skipped"}, j.Outcome)
	switch {
	case j.Method == watchMethod, hasResult:
		return "", false
	case j.Starts.After(time.Now()):
		return ", starts later", true
	case slices.Contains(waiting, machine):
		return ", no result yet", true
	}
	isCut := len(waiting) < j.Counts.Targeted-j.Counts.Done() // A job names only the first machines that it awaits.
	return ", perhaps finished on this machine", isCut
}

// machineSchedule is a schedule that names a machine.
type machineSchedule struct {
	document.Schedule
	Problem string // Problem says why the machine does not run it, or should not.
}

// listSchedules returns the schedules of the reader's machine, and why some may be missing.
func (h *healthReader) listSchedules() (list []machineSchedule, doubt error) {
	all, doubt := h.schedules.load()
	for _, s := range all {
		var problem string
		for why, machines := range s.Unable {
			if target.Contains(machines, h.name) {
				problem = "It cannot run here: " + why
			}
		}
		if target.Contains(s.MayRun, h.name) {
			problem = "The machine has not confirmed the cancellation, and may still run it."
		}
		if problem != "" || target.Contains(s.Machines, h.name) || isSuspendedOn(s, h.name) {
			list = append(list, machineSchedule{Schedule: document.ScheduleOf(s), Problem: problem})
		}
	}

	rights, err := h.rights.load()
	if err == nil && !rights.GetAllJobs() {
		err = call.Errorf(call.Denied, "to see a schedule, you need the right \"read: jobs\" on all its machines")
	}
	return list, cmp.Or(doubt, err)
}

// isSuspendedOn reports whether a schedule that runs nowhere now, such as a paused or lapsed one, is meant for a
// machine.
func isSuspendedOn(s client.Schedule, machine string) bool {
	if s.State == "active" || s.State == "stopped" {
		return false
	}

	matches := func(expr string) bool {
		names, _ := new(machineList).match(expr, []string{machine}) // An empty exclusion matches nothing.
		return len(names) > 0
	}
	return matches(s.Target) && !matches(s.Exclude)
}
