package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/sys/fileop"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
)

// heldRoster is this machine's roster. Once it has one, nothing in the agent takes it away.
type heldRoster struct {
	now        atomic.Pointer[RosterView] // It is nil on a machine without a roster.
	isUnpinned atomic.Bool
	changing   sync.Mutex
	changed    chan struct{} // It has room for one signal, and is nil without a state directory. So is doubted.
	doubted    chan struct{} // It signals an overlord that the root does not vouch for.
	// keepBelow gives a sub-overlord a version, or nil, and returns its newest serial. It is nil in other agents.
	keepBelow func(encoded []byte) uint64
}

// RosterView is one state of the machine's roster. It never changes.
type RosterView struct {
	Version *roster.Version // If it is nil, the machine refuses everything.
	wanted  string          // It then takes only the version with this digest.
	Problem string          // It says why the version is missing, or not on the disk.
	Fork    string          // It describes a second version with the same serial.
}

// restoreRoster takes a nil file for one that does not exist. configured is the digest from minion.yaml.
func restoreRoster(file, digest []byte, configured string) *RosterView {
	const waits = "; it refuses all orders until an overlord sends version %s"
	if file == nil && digest == nil {
		if configured == "" {
			return nil
		}
		why := fmt.Sprintf("this machine's configuration names a roster"+waits, configured) // A typo may be at its end.
		return &RosterView{wanted: configured, Problem: why}
	}
	if v, err := roster.OpenTrusted(file); err == nil {
		return &RosterView{Version: v}
	}
	if wanted := string(digest); pki.CheckPin(wanted) == nil {
		why := fmt.Sprintf("this machine's roster is damaged"+waits, roster.Shorten(wanted))
		return &RosterView{wanted: wanted, Problem: why}
	}
	return &RosterView{Problem: "this machine's roster and its digest are damaged, so it refuses all orders; " +
		"as root there, put the newest digest into the key roster of minion.yaml, remove STATE/roster*, and restart"}
}

// version returns nil if there is none.
func (h *heldRoster) version() *roster.Version {
	if now := h.now.Load(); now != nil {
		return now.Version
	}
	return nil
}

// whyUnusable returns why a machine under a root refuses everything, or "".
func (r *RosterView) whyUnusable(root string) string {
	switch {
	case r.Version == nil:
		return r.Problem
	case !slices.Contains(r.Version.Roots, root):
		return "the roster no longer names this root key; a sub-overlord has to be set up again"
	}
	return ""
}

// judge applies a roster, as it holds for a name.
func (v *verifier) judge(r *RosterView, claim roster.Claim, req policy.Request, machine string) error {
	if why := r.whyUnusable(v.trust.Pin()); why != "" {
		return call.Errorf(call.Denied, "%s", why)
	}
	return r.Version.Judge(claim, roster.Work{Request: req, Machines: []string{machine}, Schemas: v.versionsOf}).Err()
}

// bindEvidence gives an authenticated call its claim, also without a roster, which may come while the call waits.
func (d *verdict) bindEvidence(c *fleetpb.Call) {
	d.claim, d.timeout = roster.Bind(c.Evidence, roster.Order, c.Order, d.cert), millis(c.TimeoutMs)
	if d.claim.Evidence == nil {
		return
	}
	if signed := millis(d.claim.TimeoutMs); signed > 0 {
		d.timeout = min(cmp.Or(d.timeout, signed), signed)
	}
	switch {
	case d.claim.Comment == roster.HideComment(c.Salt, string(c.Comment)):
	case len(c.Comment) == 0: // That is what audit redact leaves.
		d.comment = "(the signed comment was removed)"
	default:
		d.claim = roster.Claim{Invalid: fmt.Errorf("%w: the signature is for a different comment", roster.ErrEvidence)}
	}
}

func (a *Agent) describeRoster() (s roster.State) {
	h := &a.verifier.roster
	if h.keepBelow != nil {
		s.Kept = h.keepBelow(nil)
	}
	now := h.now.Load()
	if now == nil {
		return s
	}
	s.Digest, s.IsUnpinned = now.wanted, h.isUnpinned.Load()
	if s.Problem = cmp.Or(now.whyUnusable(a.trust.Pin()), now.Problem); now.Version != nil {
		s.Serial, s.Digest, s.Fleet = now.Version.Serial, now.Version.Digest, roster.Shorten(now.Version.Fleet)
	}
	return s
}

// serveRoster runs on the session's reader, so that the orders behind a version find it in force.
func (l *Link) serveRoster(id uint64, c *fleetpb.Call) {
	a, encoded := l.agent, c.Args
	if keep := a.verifier.roster.keepBelow; keep != nil {
		keep(encoded)
	}
	isNew, err := a.TakeRoster(encoded)
	if isNew {
		l.wg.Go(a.Review)
	}
	r := new(fleetpb.Result)
	if err != nil {
		r = Failure(call.Errorf(call.Denied, "%v", err))
	}
	r.Output, _ = json.Marshal(a.describeRoster()) // Texts and numbers always encode.
	_ = l.session.Reply(id, r)                     // It fails only if the session is over.
}

// TakeRoster puts a version in force if it is the next one. A machine without a roster takes none.
func (a *Agent) TakeRoster(encoded []byte) (isNew bool, _ error) {
	h := &a.verifier.roster
	h.changing.Lock()
	defer h.changing.Unlock()
	now := h.now.Load()
	if now == nil {
		return false, nil
	}
	v, err := roster.Open(encoded)
	switch old := now.Version; {
	case err != nil:
	case old == nil && v.Digest != now.wanted, old != nil && (v.Digest == old.Digest || v.Serial < old.Serial):
		return false, nil
	case old == nil:
		err = v.CheckQuorums(nil)
	default:
		err = cmp.Or(v.CheckPlace(old), v.CheckQuorums(old))
	}
	if errors.Is(err, roster.ErrFork) && now.Fork == "" {
		a.log.Error("received conflicting versions of the roster (a fork)", "error", err)
		h.now.Store(&RosterView{Version: now.Version, Problem: now.Problem, Fork: err.Error()})
		await.Notify(h.changed)
	}
	if err != nil {
		return false, err
	}
	a.useRosterLocked(v, a.saveRoster(v))
	return true, nil
}

func (a *Agent) saveRoster(v *roster.Version) error {
	if err := FileRoster.Write(a.save, v.Encode()); err != nil {
		return err
	}
	return fileRosterDigest.Write(a.save, []byte(v.Digest))
}

// useRosterLocked also takes a version that is not on the disk, since it may lock a thief out.
func (a *Agent) useRosterLocked(v *roster.Version, unsaved error) {
	next := &RosterView{Version: v}
	if unsaved != nil {
		next.Problem = fmt.Sprintf("its roster could not be saved to disk, so a restart brings the older one back: %v",
			fileop.Cause(unsaved))
	}
	a.verifier.roster.now.Store(next)
	a.log.Info("new roster applied", "serial", v.Serial, "digest", v.Digest, "saved", unsaved == nil)
	await.Notify(a.verifier.roster.changed)
}

// sendRoster tells an overlord of a state that it has not caused itself.
func (a *Agent) sendRoster(ctx context.Context, l *Link) error {
	return l.Ask(ctx, session.MethodRoster, func() any { return a.describeRoster().Encode() }, nil)
}

// Roster returns the state of the roster, or nil on a machine without one.
func (a *Agent) Roster() *RosterView { return a.verifier.roster.now.Load() }

// RosterVersion returns the version in force, or nil.
func (a *Agent) RosterVersion() *roster.Version { return a.verifier.roster.version() }

// WatchRoster returns signals for one receiver: of a new state, and of an overlord that the root does not vouch for.
func (a *Agent) WatchRoster() (changed, doubted <-chan struct{}) {
	return a.verifier.roster.changed, a.verifier.roster.doubted
}

// SaveRosterAgain tries to write a version that is not on the disk, unless another state has followed.
func (a *Agent) SaveRosterAgain(ctx context.Context, now *RosterView) {
	h := &a.verifier.roster
	h.changing.Lock()
	isSaved := h.now.Load() == now && a.saveRoster(now.Version) == nil
	if isSaved {
		a.useRosterLocked(now.Version, nil)
	}
	h.changing.Unlock()

	if isSaved {
		a.SendAndWait(ctx, a.reports.roster)
	}
}
