package turn

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"dominion/call"
)

func TestTimeoutStandsStillWhileItsCallWaits(t *testing.T) {
	const timeout, allowance = 60 * time.Second, 40 * time.Second
	for _, c := range []struct {
		name           string
		pauses         bool
		holds, wantEnd time.Duration
		wantLock       bool
	}{
		{name: "no wait", pauses: true, wantEnd: timeout, wantLock: true},
		{name: "wait", pauses: true, holds: 39 * time.Second, wantEnd: 99 * time.Second, wantLock: true},
		{name: "wait in vain", pauses: true, holds: 41 * time.Second, wantEnd: allowance},
		{name: "released overlord", holds: 50 * time.Second, wantEnd: timeout, wantLock: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var table Table
			ctx, ann := enterCall(t.Context(), &table, "ann")
			if _, err := Lock(ctx, "packages"); err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(c.holds, ann.Leave)

			ctx, bob := enterCall(t.Context(), &table, "bob")
			bob.PausesTimeout = c.pauses
			began, late := time.Now(), &call.Error{Code: call.Timeout}
			ctx, stop := WithTimeout(ctx, timeout, allowance, late)
			defer stop()
			_, err := Lock(ctx, "packages")
			deadline, _ := ctx.Deadline()
			<-ctx.Done()

			if took := time.Since(began); (err == nil) != c.wantLock || took != c.wantEnd {
				t.Errorf("%s: Lock = %v, and the context ended after %s; want %s", c.name, err, took, c.wantEnd)
			}
			isTrue := deadline.Equal(time.Now()) && errors.Is(Cause(ctx), late)
			if c.wantLock && !isTrue {
				t.Errorf("%s: deadline %s, cause %v; want the end, and the timeout", c.name, deadline, Cause(ctx))
			}
		})
	}
}
