// Package input reads values as people write them. Options, configuration keys, method fields and files all
// use it, so a form that works in one place works in all. It accepts a form only if the form has one meaning.
//
// An error names the forms that are accepted, and never repeats the value, which may be a secret. The
// caller adds the place. docs/reference/values.md lists the forms.
package input

import (
	"errors"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// maxValue limits the bytes of a number, duration or size.
const maxValue = 100

const digits = "0123456789"

// Whole reads a whole number. A leading zero does not make it octal. It accepts 1_000, 0x10 and 1e3, as the
// configuration files of the first release do.
func Whole(s string) (int64, error) {
	text := trim(s)
	n, err := strconv.ParseInt(strings.ReplaceAll(text, "_", ""), 10, 64)
	if err != nil {
		n, err = strconv.ParseInt(text, 0, 64)
	}
	if f, notNumber := Number(text); err != nil && notNumber == nil && !strings.Contains(text, ".") && f == math.Trunc(f) && math.Abs(f) < 1<<53 {
		n, err = int64(f), nil
	}
	if err != nil {
		return 0, refuse(s, "a whole number such as 5 or 1000")
	}
	return n, nil
}

// Number reads a finite decimal number.
func Number(s string) (float64, error) {
	n, err := strconv.ParseFloat(trim(s), 64)
	if err != nil || math.IsInf(n, 0) || math.IsNaN(n) {
		return 0, refuse(s, "a number such as 5 or 0.25")
	}
	return n, nil
}

// CutPercent removes blanks and a final percent sign, and reports whether there was one.
func CutPercent(s string) (number string, found bool) {
	number, found = strings.CutSuffix(trim(s), "%")
	return trim(number), found
}

// Percent reads a number from 0 to 100, with or without a percent sign.
func Percent(s string) (float64, error) {
	number, _ := CutPercent(s)
	n, err := Number(number)
	if err != nil || n < 0 || n > 100 {
		return 0, refuse(s, "a percentage up to 100, such as 80 or 80%")
	}
	return n, nil
}

// Bool reads true, false, yes, no, on, off, 1 or 0, in any case.
func Bool(s string) (bool, error) {
	switch strings.ToLower(trim(s)) {
	case "true", "yes", "on", "1":
		return true, nil
	case "false", "no", "off", "0":
		return false, nil
	}
	return false, refuse(s, "true or false, yes or no, on or off")
}

// Duration reads numbers with units, such as 90s, 5 min or 1d 12h. A number alone is seconds, and a day
// has 24 hours. Years have 365 days, and must be whole. The result is never negative.
func Duration(s string) (time.Duration, error) {
	rest, sum := strings.TrimPrefix(trim(s), "+"), new(big.Rat)
	for first := true; first || rest != ""; first = false {
		n, word, more := cutQuantity(rest)
		unit := timeUnit(word)
		if first && word == "" && more == "" {
			unit = time.Second
		}
		if n == nil || unit == 0 || unit == year && (!n.IsInt() || n.Sign() == 0) {
			return 0, refuse(s, "a duration such as 90s, 5min or 2d")
		}
		sum.Add(sum, n.Mul(n, big.NewRat(int64(unit), 1)))
		rest = more
	}
	ns, ok := floor(sum)
	if !ok {
		return 0, refuse(s, "a duration under 292 years, such as 5min or 2d")
	}
	return time.Duration(ns), nil
}

// DurationWithUnit is Duration for what people type, where only 0 needs no unit. They mean hours or days by a bare
// number as often as seconds.
func DurationWithUnit(s string) (time.Duration, error) {
	if n, err := Number(s); err == nil && n != 0 {
		return 0, errors.New("a unit is required, as in 30s, 30min, 30h or 30d")
	}
	return Duration(s)
}

// Released programs know no years. Every duration that they must read, as in a roster, is shorter than a whole one.
const year = 365 * 24 * time.Hour

// timeUnit returns zero for an unknown unit.
func timeUnit(word string) time.Duration {
	if word == "M" { // systemd reads it as a month
		return 0
	}
	switch strings.ToLower(word) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "msec":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return 24 * time.Hour
	case "w", "week", "weeks":
		return 7 * 24 * time.Hour
	case "y", "year", "years":
		return year
	}
	return 0
}

// Size reads a size such as 20G, 20 GB or 1.5GiB, and returns bytes. All units are powers of 1024. A number
// alone must be whole, and counts in the given unit.
func Size(s string, unit int64) (int64, error) {
	n, word, more := cutQuantity(strings.TrimPrefix(trim(s), "+"))
	word = strings.ToUpper(word)
	switch {
	case n == nil || more != "":
		unit = 0
	case word == "" || word == "B":
		if strings.Contains(s, ".") { // 1.000 may mean a thousand
			unit = 0
		} else if word == "B" {
			unit = 1
		}
	default:
		unit = 0
		if i := strings.IndexByte("KMGT", word[0]); i >= 0 && (word[1:] == "" || word[1:] == "B" || word[1:] == "IB") {
			unit = 1 << (10 * (i + 1))
		}
	}
	if unit > 0 {
		if size, ok := floor(n.Mul(n, big.NewRat(unit, 1))); ok {
			return size, nil
		}
	}
	return 0, refuse(s, "a size such as 500M or 20G")
}

// MiB is Size for places that count in MiB. It rounds up.
func MiB(s string) (int64, error) {
	size, err := Size(s, 1<<20)
	return size>>20 + min(size&(1<<20-1), 1), err
}

// cutQuantity cuts a decimal number and the word after it from the start of s. n is nil if there is no number.
func cutQuantity(s string) (n *big.Rat, word, rest string) {
	if len(s) > maxValue {
		return nil, "", ""
	}
	rest = strings.TrimLeft(s, digits+".")
	n, _ = new(big.Rat).SetString(s[:len(s)-len(rest)]) // nil on failure
	rest = trim(rest)
	end := strings.IndexAny(rest+" ", digits+"."+blanks)
	return n, rest[:end], trim(rest[end:])
}

func floor(r *big.Rat) (int64, bool) {
	n := new(big.Int).Quo(r.Num(), r.Denom())
	return n.Int64(), n.IsInt64()
}
