package budget

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"fmt"
	"testing"
	"time"
)

// referenceTime is one P-256 verification on the processor for which the absolute bounds were set.
const referenceTime = 59 * time.Microsecond

// measureSlowness says how much slower this processor is now: a virtual one may halve its speed for minutes. It takes
// the fastest round, so that a busy moment excuses nothing.
func measureSlowness() float64 {
	const rounds, each = 200, 20
	digest, fastest := make([]byte, 32), time.Hour
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // Neither fails with this reader.
	signature, _ := ecdsa.SignASN1(rand.Reader, key, digest)
	for range rounds {
		began := time.Now()
		for range each {
			ecdsa.VerifyASN1(&key.PublicKey, digest, signature)
		}
		fastest = min(fastest, time.Since(began)/each)
	}
	return float64(fastest) / float64(referenceTime)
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
