package observer

import (
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"slices"

	"dominion/internal/machine/inventory"
)

// The book keeps so many bytes of differences. Those that an overlord has stored serve one that was restored.
const (
	maxWaiting = 4 << 20
	maxStored  = 128 << 10
)

const ruleMs = 60 * 60 * 1000 // Rules look back so long.

// book is the content of the file.
type book struct {
	Feed        string                 `json:"feed"`
	Next        int64                  `json:"next"` // It is the index of the next difference.
	Differences []inventory.Difference `json:"differences"`
	Sections    map[string]*section    `json:"sections"`
}

type section struct {
	Items    inventory.Items `json:"items"`
	LookedMs int64           `json:"looked_ms"`      // Zero means that it was never read.
	Jobs     []inventory.Job `json:"jobs,omitempty"` // They have run since then.
}

// load begins a new feed if the file is missing or damaged.
func (b *book) load(saved []byte, log *slog.Logger) {
	err := json.Unmarshal(saved, b)
	whole := err == nil && b.Feed != "" && b.Sections != nil && b.oldest() >= 0
	for i, d := range b.Differences {
		whole = whole && d.Index == b.oldest()+int64(i)
	}
	if whole {
		return
	}
	if len(saved) > 0 {
		log.Warn("the inventory file is damaged; changes since the last report will be reported without their cause",
			"error", err)
	}
	*b = book{Feed: rand.Text(), Sections: make(map[string]*section)}
}

func (b *book) oldest() int64 { return b.Next - int64(len(b.Differences)) }

// sizeOf estimates the bytes of a difference.
func sizeOf(d inventory.Difference) int {
	size := 150 + len(d.Items)
	for _, j := range d.Jobs {
		size += 80 + len(j.Operator) + len(j.Method)
	}
	return size
}

// add numbers a difference, and drops the oldest beyond the limits. An overlord has those before the index stored.
func (b *book) add(d inventory.Difference, stored int64) {
	d.Index, b.Next = b.Next, b.Next+1
	b.Differences = append(b.Differences, d)
	size := 0
	for i, old := range slices.Backward(b.Differences) {
		isSpare := old.Index < stored && d.TimeMs-old.TimeMs > ruleMs
		if size += sizeOf(old); size > maxWaiting || size > maxStored && isSpare {
			b.Differences = slices.Delete(b.Differences, 0, i+1)
			return
		}
	}
}

// renew begins a new feed, because an overlord has more of this one than the machine. Its disk was put back.
func (b *book) renew() { b.Feed, b.Next, b.Differences = rand.Text(), 0, nil }

// save writes the book unless it is empty. Only Run calls it.
func (o *Observer) save() {
	o.mu.Lock()
	text, err := json.Marshal(&o.book)
	empty := o.version == 0
	o.mu.Unlock()
	if err == nil && !empty {
		err = o.opt.Save(text)
	}
	if err != nil {
		o.opt.Log.Warn("the inventory is kept only in memory", "error", err)
	}
}
