// Package mistake handles likely mistakes: valid input that probably means something else, such as the exclusion of a
// name that no machine has.
//
// A front end puts a [Collector] into the context of one command or request. Whatever reads the input calls [Report],
// which shows a warning. Whatever changes something calls [Refuse] first, which fails if there was a mistake.
// Without a Collector, as in a daemon, both do nothing. Package client adds one for the orders of a user's Go program.
package mistake

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"dominion/call"
)

// Collector gathers the likely mistakes of one command. It is safe for concurrent use.
type Collector struct {
	// Warn shows a mistake, once. The text is not escaped. Warn may be nil.
	Warn func(text string)
	// Note shows a doubt about input that has a common honest use, and is therefore never refused. Note may be nil.
	Note func(text string)
	// IsForced lets changes go ahead despite mistakes.
	IsForced bool
	// HowToForce completes the sentence "If you mean it, ...", as in "add --force".
	HowToForce string
	// ListsInError adds the mistakes to the error of Refuse, for a caller that may read nothing else.
	ListsInError bool

	mu      sync.Mutex
	found   []string
	checked map[string]bool // checked has the terms that CheckTarget has seen.
}

type collectorKey struct{}

// WithCollector returns a context whose mistakes go to c. With nil, they are ignored.
func WithCollector(ctx context.Context, c *Collector) context.Context {
	return context.WithValue(ctx, collectorKey{}, c)
}

func findCollector(ctx context.Context) *Collector {
	c, _ := ctx.Value(collectorKey{}).(*Collector)
	return c
}

// IsCollected reports whether anybody reads the mistakes of ctx. A check that costs a request should ask first.
func IsCollected(ctx context.Context) bool { return findCollector(ctx) != nil }

// IsHandled reports whether ctx comes from WithCollector, which may have been told to ignore mistakes.
func IsHandled(ctx context.Context) bool { return ctx.Value(collectorKey{}) != nil }

// IsForced reports whether the operator insists on what the command says.
func IsForced(ctx context.Context) bool {
	c := findCollector(ctx)
	return c == nil || c.IsForced
}

// Report notes likely mistakes. Each text says what will happen, and after a semicolon what to write instead.
func Report(ctx context.Context, texts ...string) {
	c := findCollector(ctx)
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for _, text := range texts {
		if slices.Contains(c.found, text) {
			continue
		}
		c.found = append(c.found, text)
		if c.Warn != nil {
			c.Warn(text)
		}
	}
}

// Note shows doubts about input that has a common honest use. They never cause a refusal.
func Note(ctx context.Context, texts ...string) {
	if c := findCollector(ctx); c != nil && c.Note != nil {
		for _, text := range texts {
			c.Note(text)
		}
	}
}

// List returns the mistakes that were reported, in their order.
func (c *Collector) List() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.found)
}

// List returns the mistakes that were reported in a context.
func List(ctx context.Context) []string {
	if c := findCollector(ctx); c != nil {
		return c.List()
	}
	return nil
}

// Refuse returns an error with the code Invalid if a mistake was reported, unless the operator insists.
func Refuse(ctx context.Context) error {
	c := findCollector(ctx)
	if c == nil || c.IsForced {
		return nil
	}
	found := c.List()
	if len(found) == 0 {
		return nil
	}

	what := "a likely mistake"
	if len(found) > 1 {
		what = fmt.Sprintf("%d likely mistakes", len(found))
	}
	if c.ListsInError {
		what += " (" + strings.Join(found, "; ") + ")"
	}
	return call.Errorf(call.Invalid, "nothing was changed, because of %s. If you mean it, %s", what, c.HowToForce)
}
