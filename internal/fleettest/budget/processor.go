package budget

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"dominion/internal/await"
)

// referenceTime is one P-256 verification on the processor for which the absolute bounds were set.
const referenceTime = 59 * time.Microsecond

// newProbe returns a function that verifies a few signatures, and says how much slower than the reference that was.
// It counts its thread's CPU time, so that waiting for a processor excuses nothing.
func newProbe() func() float64 {
	const each = 20
	digest := make([]byte, 32)
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // Neither fails with this reader.
	signature, _ := ecdsa.SignASN1(rand.Reader, key, digest)
	return func() float64 {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		var began, ended unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &began) // Every thread has this clock.
		for range each {
			ecdsa.VerifyASN1(&key.PublicKey, digest, signature)
		}
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ended)
		return float64(ended.Nano()-began.Nano()) / float64(each*referenceTime)
	}
}

// measureSlowness says how much slower this processor is now: a virtual one may halve its speed for minutes. It takes
// the fastest round, so that a busy moment excuses nothing.
func measureSlowness() float64 {
	probe := newProbe()
	fastest := probe()
	for range 200 {
		fastest = min(fastest, probe())
	}
	return fastest
}

// WatchSlowness runs long work, and returns how much slower than the reference the processor was meanwhile, in the
// mean. That takes about a hundredth of one core.
func WatchSlowness(work func()) float64 {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	mean := make(chan float64, 1)
	go func() {
		probe := newProbe()
		speeds, probes := 1/probe(), 1.0
		for range await.Ticks(ctx, 300*time.Millisecond) {
			speeds, probes = speeds+1/probe(), probes+1
		}
		mean <- probes / speeds
	}()
	work()
	stop()
	return <-mean
}

// CheckTime is CheckMissed for a time that the processor determines. known is from the reference processor. On a slower
// one, a miss is still printed as a miss, and fails only if the processor does not explain it.
func CheckTime(t testing.TB, what string, measured, bound, known float64, unit string) {
	t.Helper()
	if slowness := measureSlowness(); measured > bound && slowness > drift {
		what += fmt.Sprintf(" (processor %.1f times slower)", slowness)
		known = max(known, bound) * slowness
	}
	CheckMissed(t, what, measured, bound, known, unit)
}
