package routes

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// maxAskedNames limits the bytes of MapArgs.Names. For longer lists an overlord sends all rows.
const maxAskedNames = 128 << 10

// fetchSharedKeys asks for the keys that a census has left out, for the names that occur more than once. Only keys tell
// one machine with two routes from a conflict. It reports whether it has asked; the survey must then be built again.
func (p *prober) fetchSharedKeys(ctx context.Context, s *survey) (hasAsked bool, _ error) {
	wanted := make(map[*report][]string)
	for _, r := range p.reports {
		for i, class := range r.classes {
			if name := r.machines[i].Name; class != nil && s.shared[name] && !r.keyed[name] {
				wanted[r] = append(wanted[r], name)
			}
		}
	}
	for r, names := range wanted {
		if r.keyed == nil {
			r.keyed = make(map[string]bool)
		}
		for _, name := range names {
			r.keyed[name] = true
		}
	}

	failures := p.fetchRows(ctx, wanted, session.MapArgs{}, func(r *report, at int, row session.MapMachine) {
		r.machines[at].Fingerprint = row.Fingerprint
	})
	for r, err := range failures {
		if len(r.path) == 0 {
			return false, err
		}
		via := r.path.String()
		maps.DeleteFunc(p.reports, func(key string, _ *report) bool { return strings.HasPrefix(key+"/", via+"/") })
		p.noteFailure(via, err)
	}
	return len(wanted) > 0, nil
}

// fetchDetails completes the rows of some sorted names. If a sub-overlord fails now, its machines keep the states of
// its census, and its report says why.
func (s *survey) fetchDetails(ctx context.Context, names []string) error {
	wanted := make(map[*report][]string)
	for _, name := range names {
		for _, p := range s.places[name] {
			if p.class() != nil {
				wanted[p.at.report] = append(wanted[p.at.report], name)
			}
		}
	}

	ask := session.MapArgs{Details: true, Facts: s.prober.opt.ask.Facts}
	failures := s.prober.fetchRows(ctx, wanted, ask, func(r *report, at int, row session.MapMachine) {
		r.machines[at], r.classes[at] = row, nil
	})
	for r, err := range failures {
		if len(r.path) == 0 {
			return err
		}
		r.lack = "its overlord did not send the details (" + truncate.Line(call.DetailOf(err), maxWhy) + ")"
	}
	return nil
}

// fetchRows asks overlords concurrently for the rows of some sorted names of their censuses. It calls keep with each
// row and its index in the report, and returns the errors of those that have failed.
func (p *prober) fetchRows(
	ctx context.Context, wanted map[*report][]string, ask session.MapArgs,
	keep func(r *report, at int, row session.MapMachine),
) map[*report]error {
	var (
		requests errgroup.Group
		mu       sync.Mutex // mu guards failures.
	)
	failures := make(map[*report]error)
	requests.SetLimit(subquery.Width)
	for r, names := range wanted {
		requests.Go(func() error {
			err := p.askForRows(ctx, r, names, ask, func(row session.MapMachine) bool {
				_, isWanted := slices.BinarySearch(names, row.Name)
				if isWanted {
					keep(r, r.indexOf(row.Name), row)
				}
				return isWanted
			})
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				failures[r] = err
			}
			return nil
		})
	}
	_ = requests.Wait() // The goroutines return no errors.
	return failures
}

// askForRows offers each row that an overlord sends to take, which reports whether it replaces one of the census.
func (p *prober) askForRows(
	ctx context.Context, r *report, names []string, ask session.MapArgs, take func(session.MapMachine) bool,
) error {
	if len(r.path) == 0 {
		rows, err := p.rt.describeAsAsked(ctx, names, ask)
		for _, row := range rows {
			take(row)
		}
		return err
	}

	if 2*len(names) <= len(r.machines) {
		if folded := target.Fold(names); len(folded) <= maxAskedNames {
			ask.Names = folded
		}
	}
	ask.Path = r.path
	return p.askForPages(ctx, ask, func(page session.MapResult) error {
		for _, row := range page.Machines {
			if err := p.spend(r.path[0], machineSize(&row)); err != nil {
				return err
			}
			if !isFingerprint(row.Fingerprint) {
				return call.Errorf(call.Invalid, "its response is malformed: invalid key fingerprint for %.80q",
					row.Name)
			}
			if take(row) { // The census has paid for a part of it.
				_ = p.spend(r.path[0], -machineSize(&session.MapMachine{Name: row.Name}))
			}
		}
		return nil
	})
}

// isFingerprint applies the rule of delegation.Answer to a row that no build has checked.
func isFingerprint(s string) bool {
	const maxLength = 128
	return len(s) <= maxLength && !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}
