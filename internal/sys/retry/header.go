package retry

import (
	"net/http"
	"strconv"
	"time"
)

// ReadAfter returns the wait that the header Retry-After asks for (RFC 9110, section 10.2.3), or 0. Discord's seconds
// have fractions. A date counts from the header Date, because a BMC's clock is often wrong.
func ReadAfter(h http.Header, now time.Time) time.Duration {
	const longest = 24 * time.Hour
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds > 0 {
		return time.Duration(min(seconds, longest.Seconds()) * float64(time.Second))
	}

	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	if sent, err := http.ParseTime(h.Get("Date")); err == nil {
		now = sent
	}
	return min(max(at.Sub(now), 0), longest)
}
