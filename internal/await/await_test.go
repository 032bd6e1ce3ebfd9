package await_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/await"
)

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeoutCause(t.Context(), time.Hour, io.EOF)
		defer stop()
		began := time.Now()
		if err := await.Sleep(ctx, time.Minute); err != nil || time.Since(began) != time.Minute || await.Closed(ctx.Done()) {
			t.Errorf("Sleep(1m) = %v after %s", err, time.Since(began))
		}
		if err := await.Sleep(ctx, 2*time.Hour); !errors.Is(err, io.EOF) || time.Since(began) != time.Hour || !await.Closed(ctx.Done()) {
			t.Errorf("Sleep(2h) = %v after %s; want the cause after 1h", err, time.Since(began))
		}
	})
}
