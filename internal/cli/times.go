package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/phrase"
)

var (
	namedDays = map[string]int{"yesterday": -1, "today": 0, "tomorrow": 1}
	isoT      = lazyregexp.New(`(\d)T(\d)`)
	TimeOfDay = lazyregexp.New(`(?i)^\s*\d\d?(:| ?[ap]m)`)
	halfDay   = lazyregexp.New(`(?i)(\d) ?([ap]m)$`)
)

// cutZone cuts a time zone off the end of text: UTC, or a name such as Europe/Berlin. It also accepts the
// abbreviations of the operator's own zone, since dominion prints them. Others are ambiguous.
func cutZone(text string, now time.Time) (rest string, zone *time.Location) {
	at := strings.LastIndexByte(text, ' ')
	rest, word := text[:max(at, 0)], text[at+1:]
	if strings.EqualFold(word, "UTC") {
		return rest, time.UTC
	}
	for month := range 12 {
		if name, offset := now.AddDate(0, month, 0).Zone(); strings.EqualFold(word, name) {
			return rest, time.FixedZone(name, offset)
		}
	}
	if zone, err := time.LoadLocation(word); err == nil && strings.Contains(word, "/") {
		return rest, zone
	}
	return text, now.Location()
}

// ParseMoment reads a date, a time of day, or both, in the time zone of now unless the text names another.
// A bare time of day means its next occurrence if step is 1, and its last if step is -1.
func ParseMoment(text string, now time.Time, step int) (time.Time, error) {
	if strings.EqualFold(strings.TrimSpace(text), "now") {
		return now, nil
	}
	text = isoT().ReplaceAllString(strings.Join(strings.Fields(text), " "), "$1 $2")
	for _, layout := range []string{"2006-01-02 15:04:05Z07:00", "2006-01-02 15:04Z07:00"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.In(now.Location()), nil
		}
	}
	text, zone := cutZone(text, now)
	now, text = now.In(zone), strings.ToLower(halfDay().ReplaceAllString(text, "$1$2"))
	first, _, _ := strings.Cut(text, " ")
	if days, ok := countDays(first, now, step); ok {
		text = now.AddDate(0, 0, days).Format(time.DateOnly) + text[len(first):]
	}
	for _, layout := range []string{
		"15:04", time.TimeOnly, "3pm", "3:04pm",
		time.DateOnly, "2006-01-02 15:04", time.DateTime, "2006-01-02 3pm", "2006-01-02 3:04pm",
	} {
		read, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		on := func(day time.Time, later int) time.Time {
			return time.Date(day.Year(), day.Month(), day.Day()+later, read.Hour(), read.Minute(), read.Second(), 0, zone)
		}
		t := on(read, 0)
		if !strings.Contains(layout, "-") {
			if t = on(now, 0); t.Compare(now) != step {
				t = on(now, step)
			}
		}
		if t.Format(time.TimeOnly) != read.Format(time.TimeOnly) {
			return t, errors.New("that time does not exist, because daylight saving time skips it")
		}
		return t, nil
	}
	return time.Time{}, errors.New("expected a time such as 23:00, 'tomorrow 04:00' or '2027-01-05 04:00 UTC'")
}

// countDays returns how far a named day is from today. In the past, a weekday means the last one, which may be today.
func countDays(word string, now time.Time, step int) (days int, ok bool) {
	for ; step < 0 && days > -7; days-- {
		if strings.EqualFold(word, now.AddDate(0, 0, days).Weekday().String()) {
			return days, true
		}
	}
	days, ok = namedDays[word]
	return days, ok
}

// ParseAt reads the value of --at.
func ParseAt(text string, now time.Time) (t time.Time, err error) {
	if d, notSpan := input.DurationWithUnit(text); notSpan == nil && strings.HasPrefix(text, "+") {
		t = now.Add(d)
	} else if t, err = ParseMoment(text, now, 1); err != nil {
		return t, fmt.Errorf("%w; a relative time such as +2h is also accepted", err)
	}
	if !t.After(now) {
		return t, fmt.Errorf("that time is in the past; it is now %s", phrase.LocalStamp(now))
	}
	return t, nil
}

// ParseNotAfter reads the value of --not-after. A bare time of day means its first occurrence after start, which is
// zero for an order that starts now.
func ParseNotAfter(text string, start, now time.Time) (time.Time, error) {
	if !start.IsZero() && TimeOfDay().MatchString(text) {
		now = start
	}
	t, err := ParseAt(text, now)
	switch {
	case err != nil:
		return t, fmt.Errorf("--not-after %s: %w", text, err)
	case !t.After(start):
		return t, fmt.Errorf("--not-after %s is %s, which is not after --at", text, phrase.LocalStamp(t))
	}
	return t.Truncate(time.Second), nil
}

// ParseSince reads the value of --since.
func ParseSince(text string, now time.Time) (time.Time, error) {
	t, err := parsePast("--since", text, now)
	if err == nil && t.Sub(now) > time.Minute { // A script may have the time from a machine whose clock is ahead.
		return t, Usagef("--since %s is in the future; it is now %s", text, phrase.LocalStamp(now))
	}
	return t, err
}

// parsePast reads a time, or a duration before now.
func parsePast(flag, text string, now time.Time) (time.Time, error) {
	if d, err := input.DurationWithUnit(text); err == nil {
		return now.Add(-d), nil
	}
	t, err := ParseMoment(text, now, -1)
	if err != nil {
		return t, Usagef("%s %s: %v; a duration such as 2d is also accepted", flag, text, err)
	}
	return t, nil
}

// ParseUntil reads the value of --until. A bare time of day means its first occurrence after since, or today's if
// since is zero. A duration counts back from now, unless it has a plus.
func ParseUntil(text string, since, now time.Time) (t time.Time, err error) {
	switch d, notSpan := input.DurationWithUnit(text); {
	case notSpan == nil && strings.HasPrefix(text, "+"):
		t = now.Add(d)
	case notSpan == nil:
		t = now.Add(-d)
	case !TimeOfDay().MatchString(text):
		t, err = ParseMoment(text, now, -1)
	case since.IsZero():
		t, err = ParseMoment("today "+text, now, -1)
	default:
		t, err = ParseMoment(text, since, 1)
	}
	switch {
	case err != nil:
		return t, Usagef("--until %s: %v; a duration such as 2d is also accepted", text, err)
	case !t.After(since):
		return t, Usagef("--until %s is %s, which is not after --since", text, phrase.LocalStamp(t))
	}
	return t, nil
}
