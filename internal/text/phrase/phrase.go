package phrase

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"dominion/call"
)

// Plural returns "1 machine", "2 machines".
func Plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Number writes a count with commas between the thousands.
func Number(n int) string {
	text := strconv.Itoa(n)
	for at := len(text) - 3; at > 0 && text[at-1] != '-'; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// Count is Plural with Number.
func Count(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return Number(n) + " " + what
}

// BytesText formats a byte count, as in "1.2 GiB".
func BytesText(n int64) string {
	for _, unit := range []struct {
		size int64
		name string
	}{{1 << 40, "TiB"}, {1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
		if n >= unit.size {
			return fmt.Sprintf("%.1f %s", float64(n)/float64(unit.size), unit.name)
		}
	}
	return fmt.Sprintf("%d B", n)
}

// Duration writes a duration as people do: 7d, 1h30m, 90ms.
func Duration(d time.Duration) string {
	const day = 24 * time.Hour
	if d > day && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	text := strings.Replace(d.String(), "m0s", "m", 1)
	if strings.HasSuffix(text, "h0m") {
		return strings.TrimSuffix(text, "0m")
	}
	return text
}

// Reason describes why a machine did not answer. It returns "" if the machine did.
func Reason(code call.Code, detail string) string {
	word := code.String()
	switch {
	case code == call.OK:
		return ""
	case detail == "":
		return word
	case code == call.Failed, strings.HasPrefix(detail, word):
		return detail
	}
	return word + ": " + detail
}

// Warning returns the detail of a successful result. That of any other result is in its Reason.
func Warning(code call.Code, detail string) string {
	if code != call.OK {
		return ""
	}
	return detail
}
