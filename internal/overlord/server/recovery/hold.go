package recovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/store"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/target"
)

// This file has what the service does differently during a hold, and for some time after it.

// Prepare notes whether the daemon starts on hold. Call it before any work is opened.
func (sv *Service) Prepare() { sv.judged = sv.Storage.Restore().Since }

// MustRestart reports whether a hold has begun while work was open.
func (sv *Service) MustRestart() bool {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if since := sv.Storage.Restore().Since; !since.Equal(sv.judged) {
		sv.judged, sv.restart = since, !since.IsZero() && sv.hasWork()
	}
	return sv.restart
}

// hasWork reports whether anything is open that a hold would not have let begin.
func (sv *Service) hasWork() bool {
	if sv.Jobs.Table.Count() > 0 || len(sv.Access.Shares.Requests()) > 0 {
		return true
	}
	for _, s := range sv.Fleet.Sessions() {
		if s.Peer().Role == pki.Overlord { // it has asked which of its orders are over
			return true
		}
	}
	return false
}

// Notices tells status what a restore has left to do.
func (sv *Service) Notices() (out []*apipb.Notice) {
	add := func(level, format string, args ...any) {
		out = append(out, &apipb.Notice{Subject: "restore", Level: level, Text: fmt.Sprintf(format, args...)})
	}
	r := sv.Storage.Restore()
	lost, revoked := sv.Access.LostSubs()
	if len(revoked) > 0 && r.IsRecent(time.Now(), call.MaxLife) {
		add(apipb.NoticeWarning, "revoked sub-overlords that were admitted after the backup cannot be notified of "+
			"their "+
			"revocation, and their machines may still run orders: %s; shut them down",
			truncate.Line(target.Fold(revoked), maxNames))
	}
	if len(lost) > 0 {
		add(apipb.NoticeWarning, "sub-overlords that were admitted after the backup are refused: %s; their pending "+
			"orders still run; they will request a new certificate within minutes; see: dominion cert pending",
			truncate.Line(target.Fold(lost), maxNames))
	}
	if r.Held() {
		add(apipb.NoticeFailure, "the store was restored (%s); jobs and tokens are on hold, and only root on the "+
			"overlord's host has access; next: dominion recover", r.Why)
		return out
	}
	if late := sv.Storage.LateWitnesses(); len(late) > 0 {
		add(apipb.NoticeWarning, "more audit records were lost than the recovery accounted for, according to %s; "+
			"next: dominion recover",
			truncate.Line(strings.Join(late, ", "), maxNames))
	}
	if n := len(sv.Access.Returned()); n > 0 {
		add(apipb.NoticeWarning, "revocations recovered from machines are not yet in a signed list: %d; "+
			"the host with the root key adds them when it is the active host", n)
	}
	return out
}

const maxNames = 300 // maxNames limits the bytes of the names in a message.

// describe returns the state before a confirmation.
func (sv *Service) describe(ctx context.Context, keep []string) (out *apipb.RecoverResponse, err error) {
	r := sv.Storage.Restore()
	out = &apipb.RecoverResponse{
		HeldSinceMs: apipb.Millis(r.Since), Why: r.Why, Revoked: r.Revoked, StoreLost: r.IsStoreLost,
		Late: sv.Storage.LateWitnesses(),
	}
	if r.Held() {
		if out.Jobs, err = sv.Jobs.HeldJobs(ctx); err != nil {
			return nil, err
		}
		if out.Tokens, err = sv.Certs.TokensUsableAt(ctx, r.Since); err != nil {
			return nil, err
		}
		if out.Effects, err = sv.listEffects(ctx); err != nil {
			return nil, err
		}
		if err := sv.describeLost(ctx, out); err != nil {
			return nil, err
		}
	}
	ofNodes, err := sv.Nodes.ListRestoreEffects(ctx) // These outlast the hold.
	if err != nil {
		return nil, err
	}
	out.Effects = append(out.Effects, ofNodes...)
	out.Withdrawn = sv.Jobs.Withdrawn()
	members, err := sv.Storage.Members(ctx)
	if err != nil {
		return nil, err
	}
	sv.mu.Lock()
	unheard := slices.DeleteFunc(slices.Collect(maps.Keys(members)), func(name string) bool {
		return sv.heard[name] || len(sv.heard) > 0 && sv.IsEphemeral(name) // Those of a backup may be long gone.
	})
	out.Heard, out.Unheard = target.Fold(slices.Collect(maps.Keys(sv.heard))), target.Fold(unheard)
	sv.mu.Unlock()
	out.Kept, err = findKept(out, keep)
	return out, err
}

// noteReturned logs the entries that a machine has brought back, and lists them for root.
func (sv *Service) noteReturned(from string, entries []pki.Revoked) {
	known := pki.NewRevocations().Add(time.Time{}, sv.Access.Returned()...)
	var names []string
	for _, e := range entries {
		if e.Identity != "" && !known.Names(e.Serial) {
			names = append(names, e.Identity)
			sv.Log.Warn("recovered a revocation from a machine", "identity", e.Identity, "machine", from)
		}
	}
	if len(names) == 0 || !sv.Storage.Held() {
		return
	}
	sv.Storage.ChangeRestore(func(r *store.Restore) {
		all := slices.Compact(slices.Sorted(slices.Values(append(r.Revoked, names...))))
		r.Revoked = all[:min(len(all), maxListed)]
	})
}

// findRecentRestore returns when the hold began, or else when it ended. It is nil once no order can be older.
func (sv *Service) findRecentRestore() any {
	if r := sv.Storage.Restore(); r.IsRecent(time.Now(), call.MaxLife) {
		return cmp.Or(r.Since, r.Ended)
	}
	return nil
}

func (sv *Service) isHeldWithSoundLog() bool {
	return sv.Storage.Held() && sv.Storage.AuditProblem() == ""
}

// mayAdoptCerts reports whether a restore may have lost certificates, and root has confirmed it.
func (sv *Service) mayAdoptCerts() bool { return sv.Access.MayLackCerts() && !sv.Storage.Held() }

// mayShowChanges is false during a hold, when new notes could displace those that root has yet to see.
func (sv *Service) mayShowChanges() bool { return !sv.Storage.Held() }
