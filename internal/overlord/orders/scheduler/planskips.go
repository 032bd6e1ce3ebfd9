package scheduler

import (
	"dominion/internal/text/nameset"
	"dominion/internal/work/schedules"
)

// unending is the end of a skip that lasts until further notice, in Unix milliseconds.
const unending = 1 << 52

// setSkip notes until when a machine skips a schedule. A machine that is offline meanwhile hears only that.
func (v *versions) setSkip(name, machine string, until int64) {
	v.skips.set(name, machine, schedules.Marks{Skipped: until})
}

// trackWithdrawals begins a skip for the machines that have lost a schedule, by its name, and finishes it for
// those that have it again.
func (p *plan) trackWithdrawals(lost map[string][]string) {
	now := p.Time.UnixMilli()
	for _, e := range p.entries {
		if e.allowed == nil {
			continue
		}

		lost[e.Name] = nameset.Subtract(lost[e.Name], e.allowed)
		for machine, m := range p.skips[e.Name] {
			if m.Skipped > now && nameset.Contains(e.allowed, machine) {
				p.setSkip(e.Name, machine, now)
			}
		}
	}

	for name, machines := range lost {
		for _, machine := range machines {
			if p.via[machine] != "" {
				p.setSkip(name, machine, unending)
			}
		}
	}
}

// trackMaintenance keeps the end of each machine's last maintenance, here or at the parent.
func (p *plan) trackMaintenance() {
	ends := make(map[string]int64)
	for _, machine := range p.Maintenance.Machines() {
		if period, found := p.Maintenance.FindLongest(machine, p.Time); found {
			ends[machine] = period.Until.UnixMilli()
		}
	}
	for _, r := range p.above.Rests {
		for _, machine := range unfold(r.Machines) {
			ends[machine] = max(ends[machine], r.Until.UnixMilli())
		}
	}

	now := p.Time.UnixMilli()
	for machine, m := range p.skips[schedules.AnyName] {
		ends[machine] = max(ends[machine], min(m.Skipped, now))
	}
	for machine, until := range ends {
		p.setSkip(schedules.AnyName, machine, until)
	}
}
