package observer

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/sys/await"
	"dominion/internal/sys/retry"
)

const (
	reportEvery = time.Hour             // A report without news renews the age of the overlord's answers.
	gatherTime  = 50 * time.Millisecond // The sources of one round end within it, and share a report.
	retryTime   = time.Minute
	// An overlord allows a machine 20 requests at once and then one in 3 s, for all purposes.
	reportBurst = 10
	reportPause = 5 * time.Second
)

// told is what an overlord has confirmed to this process.
type told struct {
	next    int64
	version int64
}

// Sender gives an overlord a report.
type Sender func(context.Context, *inventory.Report) (inventory.Receipt, error)

// Forward reports to an overlord until ctx, which stands for a session, ends.
func (o *Observer) Forward(ctx context.Context, overlord string, send Sender) {
	pace := rate.NewLimiter(rate.Every(reportPause), reportBurst)
	backoff, hasWarned := retry.Backoff{First: time.Second, Most: retryTime}, false
	// The overlord may have been restored. A whole fleet may have just returned too, so this can wait.
	due := time.NewTimer(rand.N(lookEvery))
	defer due.Stop()
	for o.awaitNews(ctx, overlord, due.C) && await.Sleep(ctx, gatherTime) == nil && pace.Wait(ctx) == nil {
		report, version := o.buildReport(overlord)
		receipt, err := send(ctx, report)
		switch code := call.CodeOf(err); {
		case err == nil:
			o.takeReceipt(overlord, report, version, receipt)
			backoff.Reset()
			hasWarned = false
			due.Reset(reportEvery)
			continue
		case ctx.Err() != nil:
			return
		case code != call.Busy && !hasWarned:
			hasWarned = true
			o.opt.Log.Warn("cannot report the inventory; retrying", "overlord", overlord, "error", err)
		}
		_ = backoff.Wait(ctx) // The loop checks ctx.
		due.Reset(0)
	}
}

// awaitNews waits until the overlord lacks something, or a report is due. It returns false if ctx ends first.
func (o *Observer) awaitNews(ctx context.Context, overlord string, due <-chan time.Time) bool {
	for isDue := false; ; {
		o.mu.Lock()
		t, news := o.told[overlord], o.news
		ready := o.version > 0 && (isDue || t == nil || t.version != o.version)
		o.mu.Unlock()
		if ready {
			return true
		}
		select {
		case <-news:
		case <-due:
			isDue = true
		case <-ctx.Done():
			return false
		}
	}
}

// AwaitStored has the present state reported, and returns nil once an overlord has confirmed it.
func (o *Observer) AwaitStored(ctx context.Context, overlord string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.version++
	o.announceLocked()
	for wanted := o.version; ctx.Err() == nil; {
		if t := o.told[overlord]; t != nil && t.version >= wanted {
			return nil
		}
		news := o.news
		o.mu.Unlock()
		awaitAll(ctx, []<-chan struct{}{news})
		o.mu.Lock()
	}
	return fmt.Errorf("the overlord %s has not stored the inventory yet; see: dominion status", overlord)
}

func (o *Observer) buildReport(overlord string) (_ *inventory.Report, version int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := &o.book
	out := &inventory.Report{Feed: b.Feed, NowMs: time.Now().UnixMilli(), Scheme: o.scheme, Oldest: b.oldest()}
	if t := o.told[overlord]; t != nil {
		out.From = t.next
	} else if len(o.opt.Saved) > 0 {
		out.From = b.Next // The overlord probably has most of them, and its receipt says which.
	}
	out.From = min(max(out.From, out.Oldest), b.Next)
	size := 0
	for i, d := range b.Differences[out.From-out.Oldest:] {
		if size += sizeOf(d); i == inventory.MaxDifferences || i > 0 && size > inventory.MaxItems {
			return out, o.version
		}
		out.Differences = append(out.Differences, d)
	}
	out.States = make(map[string]inventory.State)
	for _, name := range o.opt.Skip {
		out.States[name] = inventory.State{Problem: inventory.Skipped}
	}
	for _, s := range o.sources {
		if s.problem != "" {
			out.States[s.Section] = inventory.State{Problem: s.problem}
		} else if s.looked {
			out.States[s.Section] = inventory.State{Digest: s.Items.Digest()}
		}
	}
	return out, o.version
}

func (o *Observer) takeReceipt(overlord string, sent *inventory.Report, version int64, receipt inventory.Receipt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer o.announceLocked()
	if sent.Feed != o.book.Feed {
		return
	}
	if receipt.Next > o.book.Next {
		o.book.renew()
		clear(o.told)
		await.Notify(o.unsaved)
		return
	}
	t := &told{next: receipt.Next}
	if sent.States != nil && receipt.Next == sent.From+int64(len(sent.Differences)) && len(receipt.Lacks) == 0 {
		t.version = version
	}
	o.told[overlord] = t
	for _, s := range o.sources {
		if slices.Contains(receipt.Lacks, s.Section) && s.LookedMs != 0 {
			o.appendLocked(inventory.Difference{Section: s.Section, Items: s.Items, Whole: true, TimeMs: s.LookedMs})
		}
	}
}
