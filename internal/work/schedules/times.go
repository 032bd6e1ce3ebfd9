package schedules

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	cron "github.com/netresearch/go-cron"

	"dominion/internal/text/phrase"
)

// Limits of times.
const (
	MinEvery  = 10 * time.Second
	MaxSpread = 24 * time.Hour
	MaxLife   = 5 * 366 * 24 * time.Hour
)

// Times say when a schedule runs. Either Cron or Every is set.
type Times struct {
	Cron string `json:"cron,omitempty"`
	Zone string `json:"zone,omitempty"` // Empty means UTC.
	// Every counts from the Unix epoch, so that 1h means each full hour in UTC.
	Every time.Duration `json:"every_ns,omitempty"`
	// Spread gives each machine its own delay below it.
	Spread time.Duration `json:"spread_ns,omitempty"`
	// Within is how late a run may start. Zero means until the next slot.
	Within time.Duration `json:"within_ns,omitempty"`
	From   time.Time     `json:"from"` // The first slot is after it.
	Until  time.Time     `json:"until"`
}

// Calendar finds the slots of valid Times.
type Calendar struct {
	times   Times
	offsets *[]Offset          // offsets is never empty. As a pointer it keeps the type comparable.
	spec    *cron.SpecSchedule // It is nil for Every.
}

// Compile checks the times, and uses this computer's rules for their zone. The errors name the flags of dominion
// schedule set.
func (t Times) Compile() (*Calendar, error) { return t.compileWith(nil) }

// compileWith is Compile with the signed offsets of the zone, if there are any.
func (t Times) compileWith(offsets []Offset) (c *Calendar, err error) {
	c = &Calendar{times: t, offsets: &offsets}
	switch {
	case (t.Cron == "") == (t.Every == 0):
		return nil, errors.New("specify exactly one of --cron and --every")
	case t.Cron == "" && (t.Every < MinEvery || t.Every > MaxLife || t.Every%time.Second != 0):
		return nil, fmt.Errorf("--every %s: the interval must be in whole seconds, at least %s, and at most 5 years",
			t.Every, MinEvery)
	case t.Cron == "" && t.Zone != "":
		return nil, errors.New("--zone requires --cron; --every always uses UTC")
	case t.Spread < 0 || t.Spread > MaxSpread:
		return nil, fmt.Errorf("--spread %s: must be between 0 and 24h", t.Spread)
	case t.Within != 0 && t.Within < MinEvery:
		return nil, fmt.Errorf("--within %s: must be at least %s", t.Within, MinEvery)
	case t.From.Unix() < 0 || !t.Until.After(t.From) || t.Until.Sub(t.From) > MaxLife:
		return nil, errors.New("--until: must be within the next 5 years")
	}
	if len(offsets) == 0 {
		offsets, err = t.ListOffsets()
	}
	if err = cmp.Or(err, checkOffsets(offsets)); err != nil {
		return nil, err
	}
	if t.Cron != "" {
		if c.spec, err = parseCron(t.Cron); err != nil {
			return nil, fmt.Errorf("--cron %.80q: %.200v; %s", t.Cron, err, cronAdvice)
		}
	}
	if c.Next(t.From).IsZero() {
		return nil, errors.New("the schedule would expire before its first run")
	}
	return c, nil
}

// parseCron defines what signed times mean, so it must stay as it is. NormalizeCron takes more.
func parseCron(text string) (*cron.SpecSchedule, error) {
	const notation = cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom |
		cron.DowNth | cron.DowLast | cron.DomL
	if strings.Contains(text, "=") {
		return nil, errors.New("specify the time zone with --zone")
	}
	parsed, err := cron.MustNewParser(notation).Parse(strings.TrimSpace(text))
	spec, ok := parsed.(*cron.SpecSchedule)
	if err != nil || !ok {
		return nil, cmp.Or(err, errors.New("specify an interval with --every"))
	}
	if fields := strings.Fields(text); len(fields) == fieldCount && needsDayAndWeekday(fields) {
		spec.DowOrDom = false
	}
	spec.Location = time.UTC
	return spec, nil
}

// Next returns the first slot after a time, or zero if the schedule has none.
func (c *Calendar) Next(after time.Time) (slot time.Time) {
	if after.Before(c.times.From) {
		after = c.times.From
	}
	if every := int64(c.times.Every / time.Second); every > 0 {
		slot = time.Unix((after.Unix()/every+1)*every, 0)
	} else {
		slot = c.nextByCron(after)
	}
	if slot.After(c.times.Until) {
		return time.Time{}
	}
	return slot.UTC()
}

// nextByCron searches each period with one offset from UTC in turn. As in Debian's cron, a time that the clocks skip is
// due when they have changed, and one that they repeat only at first. What runs in every hour follows the clocks.
func (c *Calendar) nextByCron(after time.Time) time.Time {
	const allHours = 1<<24 - 1
	for at := after; !at.After(c.times.Until); {
		offset, start, end := findPeriod(*c.offsets, at)
		isFirst := at.Equal(after)
		shown := after.Add(offset) // The clocks have shown all times up to this one.
		if !isFirst {
			start, shown = at, at.Add(offset-time.Second)
		}
		before := start.Add(-time.Second)
		offsetBefore, _, _ := findPeriod(*c.offsets, before)
		if last := before.Add(offsetBefore); c.spec.Hour&allHours != allHours && (!isFirst || last.After(shown)) {
			shown = last
		}
		next := c.spec.Next(shown.UTC())
		switch slot := next.Add(-offset); {
		case next.IsZero():
			return next
		case slot.Before(start):
			return start
		case end.IsZero() || slot.Before(end):
			return slot
		}
		at = end
	}
	return time.Time{}
}

// Latest returns the last slot that is after one time and not after another, or zero. It looks back for one lease.
func (c *Calendar) Latest(after, until time.Time) (slot time.Time) {
	if oldest := until.Add(-LeaseLife); after.Before(oldest) {
		after = oldest
	}
	for next := c.Next(after); !next.IsZero() && !next.After(until); next = c.Next(next) {
		slot = next
	}
	return slot
}

// Has reports whether a time is a slot.
func (c *Calendar) Has(slot time.Time) bool {
	return c.Next(slot.Add(-time.Second)).Equal(slot) && !slot.IsZero()
}

// IsOver reports whether the last machine had its turn.
func (c *Calendar) IsOver(now time.Time) bool {
	return now.After(c.times.Until.Add(c.times.Spread + MinEvery))
}

// DescribeTimes returns a text such as "0 3 * * 0 Europe/Berlin".
func (c *Calendar) DescribeTimes() string {
	if c.spec == nil {
		return "every " + phrase.Duration(c.times.Every)
	}
	text := strings.Join(strings.Fields(c.times.Cron), " ") + " " + cmp.Or(c.times.Zone, "UTC")
	if !c.FindOtherRules(time.Now()).IsZero() {
		text += " (signed with other rules for that zone)"
	}
	return text
}
