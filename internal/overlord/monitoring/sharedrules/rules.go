// Package sharedrules keeps the event rules that operators sign for groups, and sends them to the machines.
package sharedrules

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/overlord/targeting/groupsource"
	"dominion/internal/overlord/targeting/targets"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/enrol"
	"dominion/internal/wire/session"
	"dominion/target"
)

// metaRules holds the signed rules, by group.
var metaRules = meta.NewFamily[storedRules]("rules/", meta.JSON, meta.Report("ignoring stored rules that cannot "+
	"be read"))

// metaInherited holds the parent's rules, as received. Load verifies them again.
var metaInherited = meta.NewKey[string]("rules_inherited", meta.Text, meta.Warn)

const (
	maxRuleGroups = 100
	maxRuleBytes  = 256 << 10 // of all documents, so that they fit in one call
)

// Keeper keeps the signed rules of groups. It serves dominion.v1.RuleService.
type Keeper struct {
	*core.Core

	access  *access.Control
	judge   *recheck.Judge
	targets *targets.Resolver
	sender  *delivery.Sender
	changes atomic.Uint64 // changes counts the calls of Resend.
	// receipts has the rules.Receipt of each peer whose last answer named a document.
	receipts sync.Map

	mu        sync.Mutex
	own       map[string]groupRules // by group; an emptied entry stays, to keep its serial number
	inherited []rules.Opened        // nil: the parent has never sent rules

	hasHeardParent bool        // hasHeardParent reports whether inherited came from the parent since the start.
	stopsAbove     rules.Stops // stopsAbove is the last message of a parent on hold.
}

// New returns a Keeper. Load reads its rules.
func New(co *core.Core, ac *access.Control, tr *targets.Resolver) *Keeper {
	k := &Keeper{Core: co, access: ac, judge: recheck.New(ac), targets: tr, own: make(map[string]groupRules)}
	k.sender = delivery.New(co, delivery.Kind{
		Method: session.MethodRules, Subject: "rules", Version: k.readVersion, Prepare: k.prepareMessages,
		PrepareInHold: k.prepareStops,
		LogFailure: func(machine string, err error) {
			k.Log.Warn("a machine rejected its rules", "machine", machine, "why", err.Error())
		},
	})
	return k
}

type groupRules struct {
	rules.Opened
	revoked bool
	deleted bool      // deleted says that a restore has lost the deletion of these rules.
	restore time.Time // restore is the end of the last restore before they were set.
}

type storedRules struct {
	rules.Signed
	Revoked bool      `json:"revoked"`
	Deleted bool      `json:"deleted,omitempty"`
	Restore time.Time `json:"restore,omitzero"`
}

// Load reads the stored rules, own and inherited. It skips those that fail verification.
func (k *Keeper) Load(ctx context.Context) error {
	stored, err := metaRules.All(ctx, k.Storage.DB)
	if err != nil {
		return err
	}
	for _, s := range stored {
		doc, err := s.Open(k.Trust)
		if err != nil {
			k.Log.Error("ignoring stored rules that cannot be read", "error", err)
			continue
		}
		k.own[doc.Group] = groupRules{doc, s.Revoked, s.Deleted, s.Restore}
	}
	text, found, err := metaInherited.Get(ctx, k.Storage.DB)
	if !found {
		return err
	}
	if k.inherited, err = k.openAll([]byte(text)); err != nil {
		k.Log.Warn("ignoring the stored rules from the parent until it sends them again", "error", err)
	}
	return nil
}

// openAll verifies the documents that the parent sent.
func (k *Keeper) openAll(raw []byte) (docs []rules.Opened, err error) {
	var list []rules.Signed
	if err := json.Unmarshal(raw, &list); err != nil || len(list) > call.MaxHops*maxRuleGroups {
		return nil, call.Errorf(call.Invalid, "the rules are no list, or too many")
	}
	docs = make([]rules.Opened, len(list))
	for i, s := range list {
		if docs[i], err = s.Open(k.Trust); err != nil {
			return nil, call.Errorf(call.Invalid, "%v", err)
		}
	}
	return docs, nil
}

// Inherit takes the arguments of session.rules.
func (k *Keeper) Inherit(ctx context.Context, raw []byte) error {
	stops, err := rules.ParseStops(raw)
	if err != nil {
		return err
	}
	if stops != nil {
		return k.inheritStops(ctx, stops)
	}

	docs, err := k.openAll(raw)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inherited, k.hasHeardParent, k.stopsAbove = docs, true, rules.Stops{}
	k.Resend()
	return k.saveInherited(ctx, string(raw))
}

// saveInherited stores the parent's rules. A change gets an audit record, so that machines can show a snapshot that
// would undo it.
func (k *Keeper) saveInherited(ctx context.Context, text string) error {
	return k.Storage.DB.Update(store.Urgent(ctx), func(tx *store.Tx) error {
		stored, found, err := metaInherited.Get(ctx, tx)
		if err != nil || stored == text {
			return err
		}

		if found {
			_, err = tx.Audit(&auditpb.Record{Actor: k.Actor(), Action: "parent.rules", Subject: k.Config.Name})
		}
		return errors.Join(err, metaInherited.Set(ctx, tx, text))
	})
}

// Rules implements RuleServiceHandler.
func (k *Keeper) Rules(ctx context.Context, _ *apipb.RulesRequest) (*apipb.RulesResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := new(apipb.RulesResponse)
	for _, group := range slices.Sorted(maps.Keys(k.own)) {
		if !k.isVisible(ctx, group) {
			continue
		}
		d := k.own[group]
		code := call.CodeOf(k.whyNot(d, true))
		out.Documents = append(out.Documents, &apipb.SignedRules{
			Body: d.Signed.Body, Signature: d.Signed.Signature, OperatorCert: d.Signed.Cert,
			Revoked: code == call.Revoked, Denied: code == call.Denied, Evidence: d.Signed.Evidence,
		})
	}
	return out, nil
}

// isVisible reports whether the caller may set rules, or read the facts of a member of their group.
func (k *Keeper) isVisible(ctx context.Context, group string) bool {
	view := caller.ViewOf(ctx)
	if view.HasAll(policy.Facts) || k.access.Allows(caller.From(ctx), policy.RulesSet.Name) {
		return true
	}
	if group == rules.Everybody {
		return view.HasAny(policy.Facts)
	}
	members, _ := k.findMembers(ctx, strings.TrimPrefix(group, "@"), k.Fleet.Names()) // One that is gone has none.
	return len(view.Select(policy.Facts, members)) > 0
}

// SetRules implements RuleServiceHandler.
func (k *Keeper) SetRules(ctx context.Context, r *apipb.SignedRules) (*apipb.SetRulesResponse, error) {
	c, err := k.access.Admit(ctx, policy.RulesSet, "")
	if err != nil {
		return nil, err
	}
	doc, err := rules.Signed{
		Body: r.Body, Signature: r.Signature, Cert: r.OperatorCert, Evidence: r.Evidence,
	}.Open(k.Trust)
	if err == nil {
		_, err = doc.Compile()
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	if doc.Signer.Identity != c.Identity {
		return nil, call.Errorf(call.Denied, "the rules were signed by %s, but sent by %s",
			doc.Signer.Identity, c.Identity)
	}

	out, isRemoval, err := k.replaceRules(ctx, c, doc)
	if err == nil && !isRemoval {
		err = k.checkAccepted(ctx, doc)
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

// replaceRules stores a verified document. isRemoval reports whether it only deletes rules.
func (k *Keeper) replaceRules(
	ctx context.Context, c caller.Caller, doc rules.Opened,
) (_ *apipb.SetRulesResponse, isRemoval bool, _ error) {
	members, err := k.members(ctx, doc)
	if err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
		return nil, false, err
	}
	loss := k.checkReplacement(ctx, doc, members) // It may wait for sub-overlords, so it comes before the lock.
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := cmp.Or(k.checkPlaceLocked(doc, err == nil), loss); err != nil {
		return nil, false, err
	}

	out := new(apipb.SetRulesResponse)
	if isRemoval = isDeletion(k.own[doc.Group].Rules, doc.Rules); isRemoval {
		ctx = store.Urgent(ctx)
	}
	if err := k.saveLocked(ctx, groupRules{Opened: doc, restore: k.Storage.RestoredAt()}, c.Actor()); err != nil {
		return nil, false, err
	}
	var withoutInventory []string
	needsInventory := slices.ContainsFunc(doc.Rules, func(r rules.Shared) bool { return r.Outside() != nil })
	for _, s := range k.Fleet.SessionsOf(members) {
		if needsInventory && !s.PeerHas(session.FeatureInventory) {
			withoutInventory = append(withoutInventory, s.Peer().Name)
		}
	}
	out.TooOld = target.Fold(withoutInventory)
	return out, isRemoval, nil
}

// checkPlaceLocked refuses a document that does not follow the stored one, or for which there is no room.
func (k *Keeper) checkPlaceLocked(doc rules.Opened, hasGroup bool) error {
	old, known := k.own[doc.Group]
	size := doc.Signed.Size() - old.Signed.Size()
	for _, d := range k.own {
		size += d.Signed.Size()
	}
	switch {
	case !hasGroup && !known:
		return call.Errorf(call.NotFound, "unknown group %q; create it with dominion group set, or use '*' for all "+
			"machines",
			doc.Group)
	case doc.Overlord != k.Config.Name:
		return call.Errorf(call.Invalid, "the rules were signed for a different overlord, %.80q", doc.Overlord)
	case doc.Replaces != old.Serial || doc.Serial <= old.Serial:
		return call.Errorf(call.Conflict, "someone else has just changed the rules for %s; try again", doc.Group)
	case !known && len(k.own) >= maxRuleGroups, size > maxRuleBytes:
		return call.Errorf(call.TooMany, "the rules exceed the overlord's limit of %d groups or %d bytes in total",
			maxRuleGroups, maxRuleBytes)
	}
	return nil
}

func (k *Keeper) saveLocked(ctx context.Context, d groupRules, actor string) error {
	stored := storedRules{d.Signed, d.revoked, d.deleted, d.restore}
	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	var rule []string
	for _, r := range d.Rules {
		rule = append(rule, r.Name+": "+strings.TrimSpace(r.When+" "+r.Critical))
	}
	if d.revoked {
		rule = []string{revokedDetail + d.Signer.Identity.String() + " was revoked"}
	} else if d.deleted {
		rule = []string{"stopped, since " + errDeleted.Detail}
	}
	detail := truncate.Bytes(fmt.Sprintf("serial %d; %s", d.Serial, strings.Join(rule, "; ")), 4000)
	err = k.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{Actor: actor, Action: policy.RulesSet.Name, Subject: d.Group, Detail: detail, Statement: text})
		return errors.Join(err, metaRules.At(d.Group).Set(ctx, tx, stored))
	})
	if err == nil {
		k.own[d.Group] = d
		k.Resend()
	}
	return err
}

// SignedBy returns the groups whose rules end when an operator is revoked.
func (k *Keeper) SignedBy(operator string, v enrol.Revocation) (groups []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for group, d := range k.own {
		key := pki.FingerprintOf(d.Signer.Leaf)
		stays := slices.ContainsFunc(v.OtherKeys, func(c enrol.Cert) bool { return c.Fingerprint == key })
		if d.Signer.Identity.Name == operator && !stays && !d.revoked && len(d.Rules) > 0 {
			groups = append(groups, group)
		}
	}
	slices.Sort(groups)
	return groups
}

// Revoke ends the groups' rules permanently, because the revocation list drops expired certificates.
func (k *Keeper) Revoke(ctx context.Context, groups []string) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, group := range groups {
		err = errors.Join(err, k.saveLocked(ctx, groupRules{Opened: k.own[group].Opened, revoked: true}, k.Actor()))
	}
	return err
}
