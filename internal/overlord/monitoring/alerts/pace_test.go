package alerts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
)

func TestPauses(t *testing.T) {
	for want, f := range map[string]*notify.Failure{
		"[1s 2s 4s 8s 16s 32s 1m4s 2m0s 2m0s 2m0s 2m0s]":    {},
		"[1s 2s 4s 8s 16s 32s 1m4s 2m8s 4m16s 8m32s 15m0s]": {Lasting: true, Content: true},
		"[7s 7s 7s 7s 7s 7s 7s 7s 7s 7s 7s]":                {RetryAfter: 7 * time.Second},
		"[1s 2s 4s 8s 10s 10s 10s 10s 10s 10s 10s]":         nil,
	} {
		var p pace
		var got []time.Duration
		for range 11 {
			if f == nil {
				got = append(got, p.succeed(notify.Mail, 0))
			} else {
				got = append(got, p.fail(f, 1, 0))
			}
		}
		for i, text := range strings.Fields(strings.Trim(want, "[]")) {
			most, _ := time.ParseDuration(text)
			least := most
			if f != nil && f.RetryAfter == 0 { // These pauses have jitter.
				least = max(most/2, firstPause)
			}
			if got[i] < least || got[i] > most {
				t.Errorf("after %#v: %v; want pause %d to last %s to %s", f, got, i+1, least, most)
			}
		}
	}
}

func TestStoreFaultIsToldOnce(t *testing.T) {
	var f storeFault
	var got []string
	for second := range 200 {
		problem := ""
		if second == 1 || second >= 70 && second < 100 && second%7 != 0 {
			problem = "the disk is full"
		}
		if a, due := f.observe(problem, time.Unix(int64(second), 0)); due {
			got = append(got, fmt.Sprint(second, a.Level))
		}
	}
	if want := fmt.Sprint([]any{86, event.Critical, 159, event.OK}); fmt.Sprint(got) != want {
		t.Errorf("alerts %v; want %s", got, want)
	}
}
