package probe

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Verdict says what a change has done to a machine. The zero value means that the machine is healthy.
type Verdict struct {
	// Failure completes the words "ran, but". It is empty unless the machine is unhealthy.
	Failure string
	// Restarted has the services that systemd has restarted during the wait. Only JudgeAgain can tell whether that
	// goes on.
	Restarted []string
	// HasBooted reports whether the machine has booted during the wait. Only JudgeAgain can tell whether that goes on.
	HasBooted bool
	// Blamed has the services behind Failure.
	Blamed []string
	// IsUnchecked reports whether Failure says that no check was made.
	IsUnchecked bool
	// Warning says what could not be checked on a machine that counts as healthy.
	Warning string
}

// IsFinal reports whether a verdict needs no second wait.
func (v Verdict) IsFinal() bool { return len(v.Restarted) == 0 && !v.HasBooted }

// Judge compares a machine's report from before a change with one from a wait after the change.
func Judge(before, after Report, wait time.Duration) Verdict {
	switch {
	case after.Outcome == Silent:
		return Verdict{Failure: "then the machine did not respond: " + after.Why}
	case after.Blocked != "":
		return Verdict{Failure: "then a new connection failed: " + after.Blocked}
	case after.Outcome == Unreadable && before.Outcome != Unreadable && before.Outcome != Pinged:
		return Verdict{Failure: "then its services could not be read: " + after.Why}
	case after.Outcome != Checked:
		return Verdict{Warning: "the machine was only pinged; its services were not checked: " + after.Why}
	}

	var failed, restarted []string
	for _, s := range after.ListUnits() {
		switch {
		case before.excuses(s, after.Boot, wait):
		case s.IsFailed:
			failed = append(failed, s.Name)
		case s.WasRestartedWithin(wait):
			restarted = append(restarted, s.Name)
		}
	}

	hasBooted := after.UpSeconds > 0 && isWithin(after.UpSeconds, wait)
	switch {
	case len(failed)+len(restarted) == 0:
		return Verdict{HasBooted: hasBooted}
	case before.Outcome == Pinged: // An upgrade of the agent must not stop at each old failure.
		return Verdict{Warning: "a service has failed or was restarted, but perhaps before the change"}
	case len(failed) == 0:
		return Verdict{Restarted: restarted, HasBooted: hasBooted}
	case before.Outcome != Checked:
		return Verdict{
			Failure: listNames(failed) + " failed, and the state before the change is unknown",
			Blamed:  failed,
		}
	}
	return Verdict{Failure: "then " + listNames(failed) + " failed", Blamed: failed}
}

// OmitIncidental returns what the default check judges of a report: no boot, no incidental failure, and no service that
// has been waiting for one restart since before the change.
func (r Report) OmitIncidental(before Report) Report {
	r.UpSeconds = 0
	return r.Without(func(s Service) bool {
		isStillWaiting := !s.IsFailed && s.UpSeconds == 0 && slices.Contains(before.Services, s)
		return s.IsIncidental() || isStillWaiting
	})
}

// JudgeOnce is Judge for a caller that does not wait a second time. Its verdict is final.
func JudgeOnce(before, after Report, wait time.Duration) Verdict {
	v := Judge(before, after, wait)
	switch {
	case v.HasBooted:
		return Verdict{Failure: "then the machine booted less than " + wait.String() + " ago"}
	case len(v.Restarted) > 0:
		failure := "then " + listNames(v.Restarted) + " was restarted less than " + wait.String() + " ago"
		return Verdict{Failure: failure, Blamed: v.Restarted}
	}
	return v
}

// JudgeAgain is Judge for a report from one more wait after a verdict that is not final. Its own verdict is.
func JudgeAgain(before, after Report, wait time.Duration, restarted []string) Verdict {
	isSuspect := func(s Service) bool { return slices.Contains(restarted, s.Name) }
	v := Judge(before.Without(isSuspect), after, wait)
	switch {
	case v.HasBooted:
		return Verdict{Failure: "then the machine kept rebooting"}
	case len(v.Restarted) > 0:
		return Verdict{Failure: "then " + listNames(v.Restarted) + " kept being restarted", Blamed: v.Restarted}
	}
	return v
}

// excuses reports whether a service was in trouble before the change, and nobody has started it since. Thus a change
// that is repeated after its failure is judged again.
func (r Report) excuses(now Service, boot uint64, wait time.Duration) bool {
	units := r.ListUnits()
	at := slices.IndexFunc(units, func(s Service) bool { return s.Name == now.Name })
	if at < 0 {
		return false
	}

	old := units[at]
	isSameBoot := boot == r.Boot
	if old.IsFailed {
		hasSameStart := now.IsFailed && now.Started == old.Started
		return !isSameBoot || hasSameStart
	}
	wasLooping := old.Restarts > 1 && old.WasRestartedWithin(2*wait)
	return wasLooping && (!isSameBoot || now.Restarts >= old.Restarts)
}

// WasRestartedWithin reports whether systemd is restarting the service, or has restarted it less than d ago.
func (s Service) WasRestartedWithin(d time.Duration) bool {
	return s.Restarts > 0 && isWithin(s.UpSeconds, d)
}

func isWithin(seconds uint32, d time.Duration) bool {
	return time.Duration(seconds)*time.Second < d.Truncate(time.Second)
}

const maxNamed = 3

func listNames(services []string) string {
	slices.Sort(services)
	if more := len(services) - maxNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(services[:maxNamed], ", "), more)
	}
	return strings.Join(services, ", ")
}
