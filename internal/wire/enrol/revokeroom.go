package enrol

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
)

// The revocation list has a fixed size, which agents enforce. Each kind of request may fill it only up to its
// own limit, in bytes, so that none blocks a more urgent one. An operator's revocation may fill all of it.
const (
	percent = pki.MaxRevocations / 100

	// maxRemoved limits routine removals. It counts only the entries with a key, so that replacements do not use it
	// up. The gap up to maxReplacedBelow has room for 2,000 replacements.
	maxRemoved = 50 * percent
	// maxReplacedBelow limits the replacements and the routine removals of sub-overlords.
	maxReplacedBelow = 65 * percent
	// maxBelow limits the other revocations of sub-overlords. A compromised one can sign any number of certificates,
	// and must block neither its own revocation nor the replacements at the top.
	maxBelow = 70 * percent
	// maxReplaced limits replacements, so that a stolen replacing token cannot keep operators from revoking.
	maxReplaced = 75 * percent
	// maxRoutine limits routine removals by the size of the whole list.
	maxRoutine = 80 * percent
	// maxAway limits a host without the root's key, which must not be able to block its own revocation either.
	maxAway = 90 * percent

	// From these sizes on, status warns.
	warnRemoved = 40 * percent
	warnAll     = 55 * percent
)

// listOverhead is the most bytes that a signed list has besides its entries.
const listOverhead = 100

// listSize has the bytes of a list's entries.
type listSize struct {
	keyed int // keyed counts the entries that block a key.
	all   int
}

// add counts an entry, or takes it off if sign is -1. The result is exact to two bytes.
func (s *listSize) add(e *pki.Revoked, sign int) {
	const framing, keyFraming = 11, 6
	n := framing + len(e.Serial)
	if e.Reason != "" {
		n += keyFraming + len(e.Identity) + len(e.Key) + len(e.Reason)
		s.keyed += sign * n
	}
	s.all += sign * n
}

func (s *listSize) fits(limit listSize) bool { return s.keyed <= limit.keyed && s.all <= limit.all }

func measureEntries(entries []pki.Revoked) (s listSize) {
	for i := range entries {
		s.add(&entries[i], 1)
	}
	return s
}

// dropExpired returns the entries that the next list would keep.
func dropExpired(entries []pki.Revoked, now time.Time) []pki.Revoked {
	kept, _ := split(entries, func(e pki.Revoked) bool { return !e.NotAfter.Add(pki.RevokedKept).Before(now) })
	return kept
}

// describeReturn says when so many of the listed entries have expired that size is within the limit.
func describeReturn(listed []pki.Revoked, size, limit listSize) string {
	byExpiry := func(a, b pki.Revoked) int { return a.NotAfter.Compare(b.NotAfter) }
	for _, e := range slices.SortedFunc(slices.Values(listed), byExpiry) {
		size.add(&e, -1)
		if size.fits(limit) {
			at := e.NotAfter.Add(pki.RevokedKept + time.Minute)
			return "there will be enough space at " + at.UTC().Format("2006-01-02 15:04 MST")
		}
	}
	return "that many entries exceed the limit even if the list is empty"
}

// CheckRoom returns an error with code Busy if the routine removal of a machine would use the part of the list that is
// reserved for more urgent revocations.
func (r *Registrar) CheckRoom(ctx context.Context, name, reason string) error {
	machine := Removal{Identity: pki.Identity{Role: pki.Minion, Name: name}}
	return r.PlanRemovals(ctx, &Removals{All: []Removal{machine}, Reason: reason, IsRoutine: true})
}

// checkRoom is CheckRoom for the planned removals. It also counts the revocations that wait for the root's key.
func (r *Registrar) checkRoom(tx Tx, planned []Removal, reason string) error {
	var wanted [][]pki.Revoked // It has an item for each machine.
	for _, m := range planned {
		if m.needsList() && m.Identity.Role == pki.Minion {
			entries, err := entriesOf(m.Certs, reason)
			if err != nil {
				return err
			}
			wanted = append(wanted, append(entries, r.listKeyBelow(&m, reason)...))
		}
	}
	if len(wanted) == 0 {
		return nil
	}

	listed, err := r.listTaken(tx)
	if err != nil {
		return err
	}
	limit := listSize{maxRemoved, maxRoutine}
	if r.cfg.RelayRevoke != nil {
		limit.all = maxReplacedBelow
	}

	size, fitting := measureEntries(listed), 0
	for _, entries := range wanted {
		for i := range entries {
			size.add(&entries[i], 1)
		}
		if size.fits(limit) {
			fitting++
		}
	}
	if fitting == len(wanted) {
		return nil
	}

	room := "no room for another routine removal"
	if fitting > 0 {
		room = fmt.Sprintf("room to remove only %d of these %s", fitting, phrase.Plural(len(wanted), "machine"))
	}
	return call.Errorf(call.Busy, "the revocation list has %s, because the rest is reserved for operators and stolen "+
		"keys; nothing was removed; %s; a machine whose certificate has expired needs no room; to lock out a "+
		"stolen key now, run: dominion cert revoke NAME", room, describeReturn(listed, size, limit))
}

// listTaken returns the entries that the next list will have in any case.
func (r *Registrar) listTaken(tx Tx) ([]pki.Revoked, error) {
	list, err := r.list(tx)
	if err != nil {
		return nil, err
	}
	entries := slices.Clone(list.Entries())
	if r.cfg.Root == nil {
		waiting, err := r.lost(tx, list)
		if err != nil {
			return nil, err
		}
		for _, x := range waiting {
			entries = append(entries, entry(x.leaf, x.reason))
		}
	}

	if now, sure := r.cfg.Look(); sure {
		entries = dropExpired(entries, now)
	}
	return entries, nil
}

// DescribeFilling returns a warning if routine removals or replacements will soon be refused, and otherwise "". Its
// number changes in steps of 5, so that not every revocation opens a new event.
func DescribeFilling(list *pki.RevocationList, now time.Time) string {
	var size listSize
	for i, entries := 0, list.Entries(); i < len(entries); i++ {
		if !entries[i].NotAfter.Add(pki.RevokedKept).Before(now) {
			size.add(&entries[i], 1)
		}
	}

	const lasting = "; an entry stays until a day after its certificate has expired"
	switch {
	case size.keyed >= warnRemoved:
		return fmt.Sprintf("removed and revoked certificates fill %d%% of the revocation list, and at %d%% machines "+
			"can be removed only after their certificates have expired%s; enrol short-lived machines as ephemeral ones",
			size.keyed/percent/5*5, maxRemoved/percent, lasting)
	case size.all >= warnAll:
		return fmt.Sprintf("the revocation list is %d%% full, and machines cannot be replaced from %d%% on, or from "+
			"%d%% on below a sub-overlord%s; to see the replaced names, run: dominion audit list --action revoked",
			size.all/percent/5*5, maxReplaced/percent, maxReplacedBelow/percent, lasting)
	}
	return ""
}
