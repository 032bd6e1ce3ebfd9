package jobs

import (
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

func TestOnlyAPlainRebootIsFulfilledByAnotherBoot(t *testing.T) {
	for args, want := range map[string]bool{
		`{"wait":true}`:                  true,
		`{"wait":true,"force":true}`:     true,
		`{}`:                             false,
		`{"wait":true,"dry_run":true}`:   false,
		`{"wait":true,"if_wanted":true}`: false,
		`{"wait":true,"dry_run":"yes"}`:  false,
	} {
		if got := isPlainReboot([]byte(args)); got != want {
			t.Errorf("isPlainReboot(%s) = %t; want %t", args, got, want)
		}
	}
}

func TestBootBeforeAnOrderArrivedDoesNotFulfilIt(t *testing.T) {
	at := func(minute int64) time.Time { return time.Unix(60*minute, 0) }
	for name, c := range map[string]struct {
		created, notBefore, accepted, want int64
		isPart                             bool
	}{
		"the operator's clock is slow": {created: 12, want: 12},
		"the operator's clock is fast": {created: 8, want: 10},
		"approved an hour later":       {created: 70, want: 15},
		"timed":                        {created: 10, notBefore: 40, want: 40},
		"a later stage at a site":      {created: 12, isPart: true, want: 10},
		"it waits, at a site":          {created: 14, accepted: 12, isPart: true, want: 12},
	} {
		p := &job.Plan{Order: &call.Order{IssuedAt: at(10), NotBefore: at(c.notBefore)}}
		p.Created = at(c.created)
		p.AcceptedUs = at(c.accepted).UnixMicro()
		p.Part = c.isPart
		if got := findOrderTime(p); !got.Equal(at(c.want)) {
			t.Errorf("%s: findOrderTime = %v; want %v", name, got, at(c.want))
		}
	}
}
