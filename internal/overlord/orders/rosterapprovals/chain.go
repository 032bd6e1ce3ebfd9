// Package rosterapprovals keeps the versions of the roster and the requests for an approval, and carries both. No
// machine and no client relies on its checks: they serve honest mistakes, and machines without a roster.
package rosterapprovals

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/monitoring/eventstore"
	"dominion/internal/overlord/orders/files"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/session"
)

// metaVersions holds the signed versions, by serial. The draft has the serial 0.
var metaVersions = meta.NewFamily[[]byte]("roster/", meta.Base64,
	meta.Report("ignoring an invalid stored version of the roster"))

func keyOf(serial uint64) meta.Key[[]byte] { return metaVersions.At(fmt.Sprint(serial)) }

// Parts are the earlier parts that a Keeper uses.
type Parts struct {
	Access *access.Control
	Events *eventstore.Keeper
	Files  *files.Service
	Jobs   *jobs.Manager
	// IsScheduleSet reports whether a schedule was set with the evidence of a request.
	IsScheduleSet func(request string) bool
	// FindRemoval returns when a schedule was removed. The time is zero if it is unknown or was set again.
	FindRemoval func(schedule string) time.Time
}

// Keeper serves dominion.v1.RosterService.
type Keeper struct {
	*core.Core
	Parts
	judge    *recheck.Judge
	requests requests
	findings findings
	// emergencies has the ids of the orders whose event was raised. Such orders are rare, so it only grows.
	emergencies sync.Map

	changing sync.Mutex // It is held while the chain or the draft changes, and guards the draft.
	draft    *roster.Version

	mu    sync.Mutex
	chain []link                     // Version n is at n-1.
	peers map[string]*peer           // It has the sub-overlords, and the machines that have a roster.
	twins map[*session.Session]*peer // twins has the open sessions whose name another one has in peers.
}

// link is one version of the chain.
type link struct {
	digest  string
	home    string // It differs between versions that send machines to different places.
	encoded []byte
}

// New returns a Keeper. Load reads its state.
func New(co *core.Core, p Parts) *Keeper {
	return &Keeper{
		Core: co, Parts: p, judge: recheck.New(p.Access),
		peers: make(map[string]*peer), twins: make(map[*session.Session]*peer),
	}
}

func (k *Keeper) newest() *roster.Version { return k.Access.Roster.Load() }

// Load reads the chain up to its first fault. People's programs bring the rest again.
func (k *Keeper) Load(ctx context.Context) error {
	for {
		encoded, _, err := keyOf(k.newest().Number()+1).Get(ctx, k.Storage.DB)
		if err != nil {
			return err
		}
		v, err := roster.Follow(k.newest(), encoded)
		if err != nil {
			if len(encoded) > 0 {
				k.Log.Error("ignoring an invalid stored version of the roster", "error", err)
			}
			break
		}
		k.extend(v)
	}
	encoded, hasDraft, err := keyOf(0).Get(ctx, k.Storage.DB)
	if draft, bad := roster.Open(encoded); bad == nil && draft.CheckPlace(k.newest()) == nil {
		k.draft = draft
	} else if bad != nil && hasDraft {
		k.Log.Warn("ignoring the invalid stored draft of the roster", "error", bad)
	}
	return cmp.Or(err, k.loadRequests(ctx), k.loadFindings(ctx))
}

// extend sends a version to the machines before clients can learn of it, since their orders will name it.
func (k *Keeper) extend(v *roster.Version) {
	k.mu.Lock()
	k.chain = append(k.chain, link{v.Digest, fmt.Sprint(v.Roots, v.Address, v.Stay), v.Encode()})
	k.mu.Unlock()
	for _, p := range k.listAllPeers() {
		p.catchUp()
	}
	k.Access.Roster.Store(v)
}

// links returns the chain, of which no part ever changes.
func (k *Keeper) links() []link {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.chain
}

func findDigest(chain []link, digest string) (serial uint64) {
	return uint64(1 + slices.IndexFunc(chain, func(l link) bool { return l.digest == digest }))
}

// save writes a version or the draft. It may use the disk's reserve, since a version may lock a thief out.
func (k *Keeper) save(ctx context.Context, actor string, v *roster.Version, isDraft bool) error {
	signers := make(map[string][]byte)
	for _, r := range v.ListJudges(k.newest()) {
		maps.Copy(signers, v.SignedBy(r))
	}
	key, record := keyOf(0), &auditpb.Record{
		Actor: actor, Action: "roster.draft",
		Subject: fmt.Sprint("roster/", v.Serial),
	}
	record.Detail = v.Digest + ", signed by " + cmp.Or(strings.Join(slices.Sorted(maps.Keys(signers)), ", "), "nobody")
	if ctx = store.Urgent(context.WithoutCancel(ctx)); !isDraft {
		key, record.Action, record.Statement = keyOf(v.Serial), "roster.set", v.Encode()
	}
	return k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(record)
		return errors.Join(err, key.Set(ctx, tx, v.Encode()))
	})
}

// Inherit takes a version from the parent, or nil, and returns the newest serial.
func (k *Keeper) Inherit(encoded []byte) uint64 {
	k.changing.Lock()
	defer k.changing.Unlock()
	if v, err := roster.Follow(k.newest(), encoded); err == nil { // Others are for the embedded agent.
		if err := k.save(k.Life, "overlord/"+k.Parent.Name, v, false); err != nil {
			k.Log.Error("cannot store the roster; the parent will send it again after a restart", "error", err)
		}
		k.extend(v)
	}
	return k.newest().Number()
}

// ProposeRoster implements RosterServiceHandler.
func (k *Keeper) ProposeRoster(ctx context.Context, r *apipb.SignedRoster) (*apipb.SignedRoster, error) {
	v, err := roster.Open(r.Version)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	k.changing.Lock()
	defer k.changing.Unlock()
	if serial := findDigest(k.links(), v.Digest); serial > 0 {
		return &apipb.SignedRoster{Version: k.links()[serial-1].encoded}, nil
	}
	v = v.Trim(k.newest())
	if err := k.admitVersionLocked(ctx, v); err != nil {
		return nil, err
	}
	if k.draft != nil && k.draft.Digest == v.Digest {
		v, _ = k.draft.With(v.Signatures()...) // They are for this text.
		v = v.Trim(k.newest())
	}
	isDraft := v.CheckQuorums(k.newest()) != nil
	if isDraft && k.Parent != nil {
		return nil, call.Errorf(call.Invalid, "drafts of the roster are kept on the top overlord; run the command "+
			"there")
	}
	if err := k.save(ctx, caller.From(ctx).Actor(), v, isDraft); err != nil {
		return nil, err
	}
	if k.draft = v; !isDraft {
		k.draft = nil
		k.extend(v)
	}
	return &apipb.SignedRoster{Version: v.Encode()}, nil
}

func (k *Keeper) admitVersionLocked(ctx context.Context, v *roster.Version) (err error) {
	newest := k.newest()
	if err := v.CheckPlace(newest); err != nil {
		if errors.Is(err, roster.ErrFork) {
			k.raiseFork(ctx, err.Error())
		}
		return call.Errorf(call.Conflict, "%v; see: dominion roster show", err)
	}
	switch {
	case k.draft != nil && k.draft.Digest == v.Digest && len(v.Signatures()) > 0:
	case newest == nil && k.Parent != nil:
		err = call.Errorf(call.Invalid, "the roster comes from the top overlord; run the command there")
	case newest == nil:
		_, err = k.Access.Admit(ctx, policy.BeginRoster, v.Digest)
	case len(v.SignedBy(newest.Roster)) == 0 && !slices.Contains(newest.Keepers, caller.From(ctx).Name):
		err = call.Errorf(call.Denied, "only a keeper may propose a new version of the roster")
	}
	return err
}

// mayRead reports whether the caller may see a roster, which names people and machines.
func mayRead(ctx context.Context, v *roster.Version) bool {
	c := caller.From(ctx)
	return v != nil && (v.Has(c.Name) || !c.Limited() && caller.ViewOf(ctx).HasAll(policy.Names))
}

// ReadRoster implements RosterServiceHandler.
func (k *Keeper) ReadRoster(ctx context.Context, r *apipb.ReadRosterRequest) (*apipb.SignedRoster, error) {
	k.changing.Lock()
	defer k.changing.Unlock()
	out, serial := new(apipb.SignedRoster), r.Serial
	switch chain := k.links(); {
	case !mayRead(ctx, k.newest()) && !mayRead(ctx, k.draft):
	case serial == 0 && k.draft != nil:
		out.Version = k.draft.Encode()
	case serial > 0 && serial <= uint64(len(chain)):
		out.Version = chain[serial-1].encoded
	}
	return out, nil
}

// ForgetRoster implements RosterServiceHandler.
func (k *Keeper) ForgetRoster(ctx context.Context, _ *apipb.RosterEmpty) (*apipb.RosterEmpty, error) {
	if !caller.From(ctx).Local {
		return nil, call.Errorf(call.Denied, "only root on the overlord's host may remove its roster")
	}
	k.changing.Lock()
	defer k.changing.Unlock()
	ctx = context.WithoutCancel(ctx)
	if err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{Actor: caller.From(ctx).Actor(), Action: "roster.forget", Subject: "roster"})
		for serial := range k.newest().Number() + 1 {
			err = errors.Join(err, keyOf(serial).Delete(ctx, tx))
		}
		return err
	}); err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.chain, k.draft = nil, nil
	k.Access.Roster.Store(nil)
	return new(apipb.RosterEmpty), nil
}

// WithHeader names the newest version in each response, so that an order needs no further request.
func (k *Keeper) WithHeader(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if v := k.newest(); mayRead(r.Context(), v) {
			w.Header().Set(roster.Header, fmt.Sprint(v.Serial, " ", v.Digest))
		} else if v != nil {
			w.Header().Set(roster.Header, "0 "+roster.Hidden)
		}
		h.ServeHTTP(w, r)
	})
}

// ServeSuccessor answers anybody who knows a digest, if the fleet has moved since that version.
func (k *Keeper) ServeSuccessor(w http.ResponseWriter, r *http.Request) {
	chain := k.links()
	serial := findDigest(chain, strings.TrimPrefix(r.URL.Path, roster.Path))
	if serial == 0 || !slices.ContainsFunc(chain[serial:], func(l link) bool { return l.home != chain[serial-1].home }) {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(chain[serial].encoded) // It fails only if the machine has left.
}
