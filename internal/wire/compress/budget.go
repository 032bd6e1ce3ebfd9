package compress

import (
	"runtime"
	"time"

	"golang.org/x/time/rate"
)

// budgetPerCore is the bytes a second that a process compresses for each core. That takes about an eighth of the core.
const budgetPerCore = 32 << 20

// A Budget bounds the CPU that a process spends on compression. Links that together take more than that are not the
// limit, so the rest travels as it is. A Budget is safe for concurrent use.
type Budget struct{ bytes *rate.Limiter }

// NewBudget returns the budget of one process.
func NewBudget() *Budget {
	perSecond := budgetPerCore * max(runtime.GOMAXPROCS(0), 2)
	return &Budget{rate.NewLimiter(rate.Limit(perSecond), perSecond)}
}

// Allow reports whether a block of n bytes may be compressed now, and counts it if so.
func (b *Budget) Allow(n int) bool { return b.bytes.AllowN(time.Now(), n) }
