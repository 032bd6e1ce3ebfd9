package compress

import (
	"runtime"
	"sync"
	"time"
)

// budgetPerCore is the bytes a second that a process compresses for each core. That takes about an eighth of the core.
const budgetPerCore = 32 << 20

// A Budget bounds the CPU that a process spends on compression. Links that together take more than that are not the
// limit, so the rest travels as it is. A Budget is safe for concurrent use.
type Budget struct {
	perSecond int

	mu    sync.Mutex
	began time.Time // began is the start of the current second.
	used  int
}

// NewBudget returns the budget of one process.
func NewBudget() *Budget {
	return &Budget{perSecond: budgetPerCore * min(max(runtime.GOMAXPROCS(0), 2), 32)}
}

// Allow reports whether a block of n bytes may be compressed now, and counts it if so.
func (b *Budget) Allow(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := time.Now(); now.Sub(b.began) >= time.Second {
		b.began, b.used = now, 0
	}
	if n > b.perSecond-b.used {
		return false
	}
	b.used += n
	return true
}
