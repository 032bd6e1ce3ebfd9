package ephemeral

import (
	"fmt"
	"testing"
	"time"
)

func TestOutageIsMostOfAPoolVanishingAtOnce(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		lost, orderly, alive int
		apart                time.Duration
		want                 bool
	}{
		"all":                           {lost: 3, want: true},
		"most":                          {lost: 6, alive: 5, apart: 10 * time.Second, want: true},
		"half":                          {lost: 5, alive: 5},
		"both of a small pool":          {lost: 2},
		"one after the other":           {lost: 6, apart: 90 * time.Second},
		"scaled in":                     {orderly: 100, alive: 1},
		"the rest after a scale-in":     {lost: 3, orderly: 3, want: true},
		"some are killed in a scale-in": {lost: 10, orderly: 90},
	} {
		o := outages{losses: make(map[string]loss)}
		for i := range tt.lost {
			o.losses[fmt.Sprint("lost", i)] = loss{pool: "p", at: now.Add(-time.Duration(i) * tt.apart)}
		}
		for i := range tt.orderly {
			o.losses[fmt.Sprint("left", i)] = loss{pool: "p", at: now, isOrderly: true}
		}
		o.review(map[string]int{"p": tt.alive, "other": 1000}, now)
		if got := o.listNotices(); (len(got) == 1) != tt.want {
			t.Errorf("%s: the notices are %v; want an outage: %t", name, got, tt.want)
		}
	}
}

func TestOutageCloses(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		alive      int
		later      time.Duration
		isUnwanted bool
		isOpen     bool
	}{
		"too few are back":       {alive: 4, later: time.Hour, isOpen: true},
		"half are back":          {alive: 5},
		"a day has passed":       {later: 25 * time.Hour},
		"its tokens are revoked": {isUnwanted: true},
	} {
		o := outages{open: map[string]outage{"p": {Since: now, Lost: 10, Size: 10}}}
		o.setUnwanted(map[string]bool{"p": tt.isUnwanted})
		o.review(map[string]int{"p": tt.alive}, now.Add(tt.later))
		if got := o.listNotices(); (len(got) == 1) != tt.isOpen {
			t.Errorf("%s: the notices are %v; want the outage open: %t", name, got, tt.isOpen)
		}
	}
}
