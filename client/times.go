package client

import (
	"time"
	"unicode/utf8"

	"dominion/call"
	"dominion/rollout"
)

// checkNotes checks Comment and At.
func (o *Options) checkNotes() error {
	switch ahead := time.Until(o.At); {
	case len(o.Comment) > call.MaxComment || !utf8.ValidString(o.Comment):
		return call.Errorf(call.Invalid, "a comment has at most %d bytes of UTF-8", call.MaxComment)
	case ahead > call.MaxAhead:
		return call.Errorf(call.Invalid, "an order starts at most 6 days ahead, not on %s", o.At.Format(time.DateTime))
	case ahead+o.Wait > call.MaxLife:
		return call.Errorf(call.Invalid, "an order lives for at most 7 days; choose an earlier start or a shorter wait")
	}
	return nil
}

// times returns the interval in which an order may start.
func (o *Options) times(now time.Time, cert []byte) (start, expiry time.Time, err error) {
	start, life := now, OrderLife
	if at := o.At.Truncate(time.Millisecond); at.After(now) {
		start = at
	}
	switch {
	case o.Wait > 0:
		life = max(o.Wait, time.Millisecond)
	case o.Rollout.On():
		life = min(rollout.Life, call.MaxLife-start.Sub(now))
	}
	if expiry = start.Add(life); o.Wait > 0 || start.After(now) {
		err = checkCertLasts(cert, expiry)
	}
	return start, expiry, err
}
