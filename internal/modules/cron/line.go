package cron

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
)

const debianCommand = 998 // bytes of the longest command that Debian's cron accepts

var (
	errLine = errors.New("the line is neither a job nor a variable assignment")
	// errNever marks a line that cron accepts, so that the rest of its table runs.
	errNever = errors.New("the job never runs")

	variable   = lazyregexp.New(`^(?:"[^"=]*"|'[^'=]*'|[^ \t=]+)[ \t]*=[ \t]*(.*)`)
	wellQuoted = lazyregexp.New(`^(?:[^"']|(?:"[^"]*"|'[^']*')\s*$)`)
	nicknames  = strings.Fields("@reboot @yearly @annually @monthly @weekly @daily @midnight @hourly")
)

// parseLine reads a line of crontab(5), with its line end. ok reports whether it is a job. user owns
// the table; if user is empty, the line names one.
func (d dialect) parseLine(line, user string) (j Job, ok bool, err error) {
	line, ended := strings.CutSuffix(strings.TrimLeft(line, " \t"), "\n")
	switch v := variable().FindStringSubmatch(line); {
	case line == "" || line[0] == '#':
		return Job{}, false, nil
	case !ended:
		return Job{}, false, errors.New("the last line does not end with a newline")
	case line == "\r":
		return Job{}, false, errors.New("an empty line has a Windows line ending (CRLF)")
	case v != nil && (wellQuoted().MatchString(v[1]) || v[1] == "" && !d.debian):
		return Job{}, false, nil
	case v != nil:
		return Job{}, false, errors.New(`the variable's value is missing or badly quoted (use "" for an empty value)`)
	}
	if !d.debian && (user == "" || user == "root") {
		line = strings.TrimPrefix(line, "-") // the job is not logged
	}
	times := make([]string, len(fields))
	if strings.HasPrefix(line, "@") {
		times = times[:1]
	}
	for i := range times {
		times[i], line = word(line)
	}
	if user == "" {
		user, line = word(line)
	}
	switch {
	case line == "":
		return Job{}, false, errLine
	case d.debian && len(line) > debianCommand:
		return Job{}, false, fmt.Errorf("the command is longer than %d bytes", debianCommand)
	}
	if err := d.checkTimes(times); err != nil {
		return Job{}, false, err
	}
	line = strings.TrimRight(line, " \t")
	command := truncate.Bytes(new(mask.Masker).Shell(line), maxCommand)
	return Job{User: user, Schedule: strings.Join(times, " "), Command: command}, true, nil
}

// word cuts the first word from a line.
func word(s string) (first, rest string) {
	i := strings.IndexAny(s, " \t")
	if i < 0 {
		return s, ""
	}
	return s[:i], strings.TrimLeft(s[i:], " \t")
}

// A field is one of the five parts of a schedule.
type field struct {
	name      string
	low, high int
	words     []string // names of the values from low on
}

var fields = [...]field{
	{"minute", 0, 59, nil},
	{"hour", 0, 23, nil},
	{"day of the month", 1, 31, nil},
	{"month", 1, 12, strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec")},
	{"day of the week", 0, 7, strings.Fields("sun mon tue wed thu fri sat")},
}

// checkTimes refuses a schedule that cron cannot read, or that matches no time.
func (d dialect) checkTimes(times []string) error {
	if len(times) == 1 {
		if !slices.Contains(nicknames, times[0]) {
			return fmt.Errorf("%.40q is not one of %s", times[0], strings.Join(nicknames, " "))
		}
		return nil
	}
	var sets [len(fields)]uint64
	for i, f := range fields {
		var ok bool
		if sets[i], ok = d.values(f, times[i]); !ok {
			return fmt.Errorf("%.40q is not a valid %s (%d-%d)", times[i], f.name, f.low, f.high)
		}
	}
	date, weekday := hasDate(sets[2], sets[3]), sets[3] != 0 && sets[4] != 0
	either := times[2][0] != '*' && times[4][0] != '*' // then one of the two day fields is enough
	if day := date && weekday || either && (date || weekday); !day || sets[0] == 0 || sets[1] == 0 {
		return fmt.Errorf("the schedule %.80q never matches, so %w", strings.Join(times, " "), errNever)
	}
	return nil
}

// hasDate reports whether one of the months has one of the days in a leap year.
func hasDate(days, months uint64) bool {
	for m := time.January; m <= time.December; m++ {
		last := time.Date(2000, m+1, 0, 0, 0, 0, 0, time.UTC).Day()
		if months&(1<<m) != 0 && days&(2<<last-1) != 0 {
			return true
		}
	}
	return false
}

// span matches a star or a first and a last value, then a step, then the rest.
var span = lazyregexp.New(`^(?:\*|([[:alnum:]]+)(-[[:alnum:]]*)?)(/[[:alnum:]]*)?(.*)`)

// values returns a bit for each value that the text of a field selects.
func (d dialect) values(f field, text string) (set uint64, ok bool) {
	for part := range strings.SplitSeq(text, ",") {
		if from, to, random := strings.Cut(part, "~"); random && !d.debian {
			part = cmp.Or(from, strconv.Itoa(f.low)) + "-" + cmp.Or(to, strconv.Itoa(f.high))
		}
		m := span().FindStringSubmatch(part)
		if m == nil {
			return 0, false
		}
		first, last, step := f.low, f.high, 1
		if m[1] != "" {
			first, last = f.value(m[1]), f.value(strings.TrimPrefix(cmp.Or(m[2], m[1]), "-"))
		}
		if m[3] != "" {
			step, _ = strconv.Atoi(m[3][1:]) // 0 for a word
		}
		single := m[1] != "" && m[2] == ""
		if min(first, last) < f.low || max(first, last) > f.high || step < 1 || single && m[3] != "" {
			return 0, false
		}
		for v := first; v <= last; v += min(step, 64) {
			set |= 1 << v
		}
		if m[4] != "" {
			return set, d.debian // Debian's cron skips the rest of the field
		}
	}
	return set, true
}

// value reads a number or a name. It returns -1 for any other text.
func (f field) value(text string) int {
	if i := slices.Index(f.words, strings.ToLower(text)); i >= 0 {
		return f.low + i
	}
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	return -1
}
