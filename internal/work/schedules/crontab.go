package schedules

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// The fields of a crontab's line, by their index.
const (
	minuteField = iota
	hourField
	dayField
	monthField
	weekdayField
	fieldCount
)

const (
	maxCron    = 512 // maxCron counts bytes. A text may grow, and agents read 1024.
	cronAdvice = "specify minute, hour, day, month and weekday, as in '0 3 * * sun'"
)

// cronField describes the values of one field.
type cronField struct {
	name      string
	low, high int
	unit      string // unit is the suffix that makes a step a duration, if there is one.
	names     string // names has those of the values from low on.
	examples  string
}

var cronFields = [fieldCount]cronField{
	{name: "minute", high: 59, unit: "m", examples: "5, 0,30, 10-20 or */15"},
	{name: "hour", high: 23, unit: "h", examples: "0, 6,18, 9-17 or */4"},
	{name: "day", low: 1, high: 31, unit: "d", examples: "1, 1,15, 1-7, or L for the last day"},
	{
		name: "month", low: 1, high: 12, examples: "1, jan,jul, mar-oct or */3",
		names: "january february march april may june july august september october november december",
	},
	{
		name: "weekday", high: 7, examples: "sun, mon-fri, thu#1 for a month's first Thursday, or thu#L for its " +
			"last Thursday",
		names: "sunday monday tuesday wednesday thursday friday saturday",
	},
}

var (
	cronWord    = lazyregexp.New(`[a-z]{4,}`)
	lastWeekday = lazyregexp.New(`^([0-7]|[a-z]{3})l$`)
	steppedItem = lazyregexp.New(`^((\*|\w+)(?:-\w+)?)/0*([1-9][0-9]{0,8})$`)
)

// NormalizeCron returns the times of a crontab in the notation that every agent reads, or says what to write instead.
// A text that agents read already stays as it is.
func NormalizeCron(text string) (string, error) {
	if text == "" || isValidCron(text) {
		return text, nil
	}

	normal, err := rewriteCron(text)
	if err != nil {
		return "", fmt.Errorf("--cron %.80q: %w", text, err)
	}
	return normal, nil
}

func isValidCron(text string) bool {
	_, err := parseCron(text)
	return err == nil
}

func rewriteCron(text string) (string, error) {
	fields := strings.Fields(strings.ToLower(text))
	switch {
	case len(fields) == 0 || len(text) > maxCron:
		return "", errors.New(cronAdvice)
	case input.Pasted(text) != "":
		return "", fmt.Errorf("it contains %s; type it again", input.Pasted(text))
	case strings.Contains(fields[0], "="), len(fields) > 1 && fields[1][0] == '=':
		return "", errors.New("crontab variables are not supported; use --zone for a time zone, --spread for " +
			"RANDOM_DELAY, and --env for other variables")
	case fields[0][0] == '-':
		return "", errors.New("omit the leading dash, which cron uses to turn off logging for a job")
	case fields[0][0] == '@':
		return rewriteNickname(fields)
	case len(fields) < fieldCount:
		return "", errors.New("it has fewer than five fields; " + cronAdvice)
	case len(fields) > fieldCount:
		return "", errors.New("it has more than five fields; " + cronAdvice +
			", without seconds or a year. Specify the user with --user, and the command after --shell --")
	}

	neededBoth := needsDayAndWeekday(fields)
	var problems []string
	for at, field := range fields {
		items := strings.Split(field, ",")
		for i, item := range items {
			normal, err := rewriteItem(at, item)
			if err != nil {
				problems = append(problems, err.Error())
			}
			items[i] = normal
		}
		fields[at] = strings.Join(items, ",")
	}

	isEitherOpen := fields[dayField] == "*" || fields[weekdayField] == "*"
	if neededBoth && !isEitherOpen && !needsDayAndWeekday(fields) {
		return "", errors.New("a schedule cannot combine these days of the month with a weekday; use * as the day, " +
			"and a weekday such as mon#1 for the first Monday of a month")
	}
	if problems != nil {
		return "", errors.New(strings.Join(problems, "; "))
	}
	return strings.Join(fields, " "), nil
}

// needsDayAndWeekday applies a rule of crontab(5): a field that begins with a star makes both count, even in */2.
func needsDayAndWeekday(fields []string) bool {
	return strings.HasPrefix(fields[dayField], "*") || strings.HasPrefix(fields[weekdayField], "*")
}

func rewriteNickname(fields []string) (string, error) {
	switch {
	case fields[0] == "@reboot":
		return "", errors.New("a schedule cannot run at boot; to run something at each boot, enable a systemd unit")
	case strings.HasPrefix(fields[0], "@every"):
		return "", errors.New("specify an interval with --every")
	case !isValidCron(fields[0]):
		return "", errors.New("use @hourly, @daily, @weekly, @monthly or @yearly, or " + cronAdvice)
	case len(fields) > 1:
		return "", fmt.Errorf("use %s on its own; specify the user with --user, and the command after --shell --",
			fields[0])
	}
	return fields[0], nil
}

func isValidItem(at int, item string) bool {
	fields := slices.Repeat([]string{"*"}, fieldCount)
	fields[at] = item
	return isValidCron(strings.Join(fields, " "))
}

// rewriteItem converts one value or range of the field with that index.
func rewriteItem(at int, typed string) (string, error) {
	f := cronFields[at]
	item := cronWord().ReplaceAllStringFunc(typed, f.shortenName)
	if m := lastWeekday().FindStringSubmatch(item); m != nil && at == weekdayField {
		item = m[1] + "#L"
	}

	switch {
	case item == "l" && at == dayField:
		return "L", nil
	case item == "" || isValidItem(at, item):
		return strings.Replace(item, "#l", "#L", 1), nil
	case strings.Contains(item, "~"), item == "h", strings.HasPrefix(item, "h/"), strings.HasPrefix(item, "h("):
		return typed, fmt.Errorf("the %s %.20q is random, which is not supported; specify the earliest value, and "+
			"give each machine "+
			"its own delay with --spread", f.name, typed)
	}

	m := steppedItem().FindStringSubmatch(item)
	if m == nil || !isValidItem(at, m[1]) || !isValidItem(at, m[2]) {
		return typed, fmt.Errorf("%.20q is not a valid %s (%d to %d); examples: %s",
			typed, f.name, f.low, f.high, f.examples)
	}

	// The step is longer than its range, so cron takes only the first value.
	first := strings.Replace(m[2], "*", strconv.Itoa(f.low), 1)
	step, _ := strconv.Atoi(m[3]) // The pattern admits only a number.
	if f.unit != "" && step > f.high-f.low+1 {
		return first, fmt.Errorf("cron reads %.20q as only the %s %s; use that value, or replace --cron with "+
			"--every %d%s",
			typed, f.name, first, step, f.unit)
	}
	return first, nil
}

// shortenName turns "tuesday" and "tues" into "tue". Other words stay.
func (f cronField) shortenName(word string) string {
	for name := range strings.FieldsSeq(f.names) {
		if strings.HasPrefix(name, word) {
			return name[:3]
		}
	}
	return word
}

// FindCronMistakes returns the likely mistakes of normalized times.
func FindCronMistakes(text string) []string {
	const everyDay, everyWeekday = 1<<32 - 2, 1<<7 - 1

	spec, err := parseCron(text)
	fields := strings.Fields(text)
	if err != nil || len(fields) != fieldCount || needsDayAndWeekday(fields) {
		return nil
	}
	days, weekdays := fields[dayField], fields[weekdayField]
	if days == "?" || weekdays == "?" || spec.Dom&everyDay == everyDay && spec.Dow&everyWeekday == everyWeekday {
		return nil
	}

	advice := "use * for one of them, or * and a weekday such as thu#1 for the first Thursday of a month"
	both := joinWeeksAndWeekdays(spec.Dom, spec.Dow)
	if both != "" && len(spec.DomConstraints)+len(spec.DowConstraints) == 0 {
		fields[dayField] = "*"
		fields[weekdayField] = both
		advice = fmt.Sprintf("for the days that match both, use --cron '%s'", strings.Join(fields, " "))
	}
	return []string{fmt.Sprintf("as in cron, it runs when the day or weekday matches: on day %s, and also on every "+
		"weekday %s; %s", days, weekdays, advice)}
}

// joinWeeksAndWeekdays returns a field such as "thu#1", or "" unless the days are whole weeks of a month. Both
// arguments have a bit for each value.
func joinWeeksAndWeekdays(days, weekdays uint64) string {
	const firstWeek uint64 = 1<<8 - 2

	var items []string
	for week := range 4 {
		weekDays := firstWeek << (7 * week)
		if days&weekDays != weekDays {
			continue
		}
		days &^= weekDays
		for number, name := range strings.Fields(cronFields[weekdayField].names) {
			if weekdays&(1<<number) != 0 {
				items = append(items, fmt.Sprintf("%.3s#%d", name, week+1))
			}
		}
	}

	if days != 0 {
		return ""
	}
	return strings.Join(items, ",")
}
