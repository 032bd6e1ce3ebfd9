package retry_test

import (
	"net/http"
	"testing"
	"time"

	"dominion/internal/sys/retry"
)

func TestRetryAfterAsADateUsesTheServersClock(t *testing.T) {
	h := http.Header{"Date": {"Thu, 01 Jan 1998 00:00:00 GMT"}, "Retry-After": {"Thu, 01 Jan 1998 00:01:00 GMT"}}
	if wait := retry.ReadAfter(h, time.Now()); wait != time.Minute {
		t.Errorf("the wait is %s; want a minute", wait)
	}
}
