package jobview

import (
	"fmt"
	"time"

	"dominion/internal/text/phrase"
)

// DescribeFiles begins a line of progress for a tree with some entries.
func DescribeFiles(done, all, entries int) string {
	if done == 0 || entries < 2 {
		return ""
	}
	return phrase.Number(done) + " of " + phrase.Count(all, "file") + ", "
}

// Meter measures the rate of a transfer and estimates the time left.
type Meter struct {
	began time.Time
	first int64 // the byte count when measuring began
	begun bool
}

// NewMeter returns a meter that counts from now.
func NewMeter() *Meter { return &Meter{began: time.Now()} }

// Line returns "1.2 GiB of 3.0 GiB, 80.0 MiB/s, 22s left".
func (m *Meter) Line(n, all int64) string {
	if !m.begun {
		m.begun, m.first, m.began = true, n, time.Now()
	}
	text := fmt.Sprintf("%s of %s", phrase.BytesText(n), phrase.BytesText(all))
	took := time.Since(m.began)
	if took < time.Second || n <= m.first {
		return text
	}
	rate := float64(n-m.first) / took.Seconds()
	left := time.Duration(float64(all-n) / rate * float64(time.Second)).Round(time.Second)
	return fmt.Sprintf("%s, %s/s, %s left", text, phrase.BytesText(int64(rate)), left)
}

// Rate returns "1.2 GiB, 80.0 MiB/s".
func (m *Meter) Rate(n int64) string {
	text := phrase.BytesText(n)
	if took := timeSince(m.began); took >= 1 {
		text += fmt.Sprintf(", %s/s", phrase.BytesText(int64(float64(n)/took)))
	}
	return text
}

// timeSince returns the seconds since t.
func timeSince(t time.Time) float64 { return time.Since(t).Seconds() }
