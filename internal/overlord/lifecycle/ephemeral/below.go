package ephemeral

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/target"
)

// maxPerSub limits the machines that one direct sub-overlord may report.
const maxPerSub = 100_000

// below follows the reports of the sub-overlords. The directory keeps their content.
type below struct {
	mu     sync.Mutex
	listed map[string]map[string]bool // listed has the paths of each sub-overlord's unfinished whole list.
}

// checkPage returns a page's machines and gone keys as this overlord sees them, or an error if it is malformed.
func checkPage(sub string, page session.EphemeralArgs) (put []session.EphemeralMachine, gone []string, _ error) {
	for _, m := range page.Machines {
		hops := []string{m.Name}
		if m.Via != "" {
			hops = append(hops, strings.SplitN(m.Via, "/", call.MaxHops+1)...)
		}
		isBad := func(hop string) bool {
			low, err := call.ParseName(hop)
			return err != nil || low != hop
		}
		if len(hops) > call.MaxHops || slices.ContainsFunc(hops, isBad) ||
			m.AfterMs <= 0 || m.AfterMs > enrol.MaxEphemeral.Milliseconds() {
			return nil, nil, call.Errorf(call.Invalid, "the record of the ephemeral machine %.80q is malformed", m.Name)
		}
		m.Via = path.Join(sub, m.Via)
		put = append(put, m)
	}
	for _, key := range page.Gone {
		gone = append(gone, sub+"/"+key) // path.Join would resolve "..".
	}
	return put, gone, nil
}

// receive answers session.ephemeral, once the top has the page and its news.
func (k *Keeper) receive(ctx context.Context, s *session.Session, page session.EphemeralArgs) (any, error) {
	sub := s.Peer().Name
	if !k.Fleet.IsSub(sub) {
		return nil, call.Errorf(call.Denied, "only a sub-overlord may report ephemeral machines")
	}
	put, gone, err := checkPage(sub, page)
	if err != nil {
		return nil, err
	}

	before := k.Directory.ReadVersion()
	spared, err := k.applyPage(sub, page, put, gone)
	if err != nil {
		return nil, err
	}
	if page.HasNews {
		if err := k.Routes.FetchNews(ctx, sub, page.Lists); err != nil {
			return nil, err
		}
	}
	k.Records.FetchNews(ctx, sub, page.Changed, page.IsLast)

	err = k.Directory.Settle(ctx, time.Time{})
	if page.HasNews || len(page.Changed) > 0 || k.Directory.ReadVersion() != before {
		k.AwaitTop(ctx)
	}
	return session.EphemeralResult{Spared: target.Fold(spared)}, err
}

// applyPage puts a page into the directory. It returns the sub-overlord's machines that are in maintenance here or above.
func (k *Keeper) applyPage(
	sub string, page session.EphemeralArgs, put []session.EphemeralMachine, gone []string,
) (spared []string, _ error) {
	k.below.mu.Lock()
	defer k.below.mu.Unlock()
	reports := k.Directory.ListReports()
	for _, m := range put {
		reports[m.Path()] = m
	}
	var its []string
	for at, m := range reports {
		if !strings.HasPrefix(at, sub+"/") {
			continue
		}
		its = append(its, at)
		if k.Storage.Maintenance().Covers(m.Name, time.Now()) || k.above.spares(m.Name) {
			spared = append(spared, m.Name)
		}
	}
	if len(its) > maxPerSub {
		return nil, call.Errorf(call.TooMany, "a sub-overlord may report at most %d ephemeral machines", maxPerSub)
	}

	for _, at := range append(gone, k.below.trackListLocked(sub, page, put, its)...) {
		delete(reports, at)
	}
	k.Directory.SetReports(reports)
	return spared, nil
}

// trackListLocked follows the pages of a whole list. After the last it returns those of had that the list lacks.
func (b *below) trackListLocked(
	sub string, page session.EphemeralArgs, put []session.EphemeralMachine, had []string,
) (gone []string) {
	if page.IsFirst {
		b.listed[sub] = make(map[string]bool)
	}
	listed := b.listed[sub]
	if listed == nil || len(listed) > maxPerSub {
		delete(b.listed, sub)
		return nil
	}

	for _, m := range put {
		listed[m.Path()] = true
	}
	if !page.IsLast {
		return nil
	}
	delete(b.listed, sub)
	return slices.DeleteFunc(had, func(key string) bool { return listed[key] })
}
