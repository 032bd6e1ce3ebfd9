package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// maxQuiet is the longest time for which a run of go test prints nothing.
const maxQuiet = 20 * time.Second

// A progress shows how far one go test is. It is safe for concurrent use.
type progress struct {
	packages int
	began    time.Time
	quiet    *time.Ticker

	mu       sync.Mutex
	screen   io.Writer
	finished int // finished counts packages, also those without tests.
	passed   int // passed counts tests and subtests.
	isCached map[string]bool
}

func newProgress(screen io.Writer, packages int) *progress {
	return &progress{
		packages: packages, began: time.Now(), quiet: time.NewTicker(maxQuiet),
		screen: screen, isCached: map[string]bool{},
	}
}

// noteEvent prints a line when the tests of a package have run.
func (p *progress) noteEvent(e event) {
	p.mu.Lock()
	defer p.mu.Unlock()

	switch {
	case e.Test != "" && e.Action == pass:
		p.passed++
	case e.Test != "":
	case strings.Contains(e.Output, "\t(cached)"):
		p.isCached[e.Package] = true
	case e.Action == skip, e.Action == pass && p.isCached[e.Package]:
		p.finished++
	case e.Action == pass, e.Action == fail:
		p.finished++
		title := fmt.Sprintf("%s [%d/%d]", e.Package, p.finished, p.packages)
		fmt.Fprintln(p.screen, formatVerdict(e.Action, title, e.Elapsed))
		p.quiet.Reset(maxQuiet)
	}
}

// reportWhileQuiet prints the counts whenever no package has finished for a while, until ctx is done.
func (p *progress) reportWhileQuiet(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.quiet.C:
		}

		p.mu.Lock()
		fmt.Fprintf(p.screen, "…  building and running for %s: %d of %d packages done, %d tests passed\n",
			time.Since(p.began).Round(time.Second), p.finished, p.packages, p.passed)
		p.mu.Unlock()
	}
}

func formatVerdict(action, title string, seconds float64) string {
	mark := "✓"
	if action == fail {
		mark = "✖"
	}
	return fmt.Sprintf("%s  %s (%.1fs)", mark, strings.TrimPrefix(title, "dominion/"), seconds)
}
