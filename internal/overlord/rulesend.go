package overlord

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/internal/groupsource"
	"dominion/internal/minion/rules"
	"dominion/internal/pki"
	"dominion/internal/session"
	"dominion/target"
)

// members returns the machines, sorted, that a document is for: those of the group of its name
// here, and those that the parent names.
func (k *ruleKeeper) members(ctx context.Context, d rules.Opened) ([]string, error) {
	if d.Group == rules.Everybody {
		return k.o.fleet.list(), nil
	}
	members, err := k.o.members(ctx, d.Group)
	if e, err := target.Parse(d.Signed.Members); err == nil {
		above, _ := e.Resolve(target.Env{Known: k.o.fleet.list()}) // nobody, if it names a group
		members = slices.Concat(members, above.Names)
	}
	return slices.Sorted(slices.Values(members)), err
}

// inForce returns the documents that machines get, those for a group before those for everybody.
func (k *ruleKeeper) inForce() (docs []rules.Opened, ever bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range k.own {
		if !d.revoked && len(d.Rules) > 0 {
			docs = append(docs, d.Opened)
		}
	}
	for _, d := range k.inherited {
		if !slices.ContainsFunc(docs, func(x rules.Opened) bool { return x.Group == d.Group }) {
			docs = append(docs, d)
		}
	}
	docs = slices.DeleteFunc(docs, func(d rules.Opened) bool { return k.o.notRevoked(d.Signer) != nil })
	slices.SortFunc(docs, func(a, b rules.Opened) int {
		return cmp.Or(cmp.Compare(truth(a.Group == rules.Everybody), truth(b.Group == rules.Everybody)), cmp.Compare(a.Group, b.Group))
	})
	return docs, len(k.own) > 0 || k.inherited != nil
}

// distribute sends rules to each machine whose rules have changed, or whose session is new.
func (k *ruleKeeper) distribute(ctx context.Context) (err error) {
	groups := k.o.storage.groups.Load()
	if !k.changed.Swap(false) && groups == k.groups {
		return nil
	}
	k.groups = groups
	docs, ever := k.inForce()
	if !ever {
		return nil
	}
	members := make([][]string, len(docs))
	for i, d := range docs {
		if members[i], err = k.members(ctx, d); err != nil && !errors.Is(err, groupsource.ErrNoGroup) {
			k.changed.Store(true)
			return err
		}
	}
	sent, calls := make(map[*session.Session][sha256.Size]byte), make(map[string]rulesCall)
	for _, s := range k.o.fleet.all() {
		if !s.PeerHas(session.FeatureRules) {
			continue
		}
		sub, chosen := s.Peer().Role == pki.Overlord, make([]bool, len(docs))
		for i := range docs {
			_, chosen[i] = slices.BinarySearch(members[i], s.Peer().Name)
		}
		key := fmt.Sprint(sub, chosen)
		if calls[key].body == nil {
			if calls[key], err = k.encode(docs, chosen, sub); err != nil {
				return err
			}
		}
		if c := calls[key]; k.sent[s] == c.sum || s.Start(k.o.callID.Add(1), rulesSent{k.o}, c.body) == nil {
			sent[s] = c.sum
		} else {
			k.changed.Store(true)
		}
	}
	k.sent = sent
	return nil
}

// rulesCall is an encoded call of session.rules, which many machines share.
type rulesCall struct {
	body []byte
	sum  [sha256.Size]byte
}

// encode makes the call with the chosen documents. A sub-overlord gets all, with their members.
func (k *ruleKeeper) encode(docs []rules.Opened, chosen []bool, sub bool) (c rulesCall, err error) {
	list := []rules.Signed{}
	for i, d := range docs {
		fixed, _ := k.o.storage.group(d.Group)
		switch live := k.o.storage.patternOf(d.Group); {
		case !sub:
			d.Signed.Members = ""
		case d.Signed.Members != "":
		case live != nil:
			d.Signed.Members = live.String()
		default:
			d.Signed.Members = target.Fold(fixed)
		}
		if sub || chosen[i] {
			list = append(list, d.Signed)
		}
	}
	args, err := json.Marshal(list)
	if err == nil {
		c.body, err = proto.Marshal(&fleetpb.Call{Method: session.MethodRules, Args: args})
	}
	c.sum = sha256.Sum256(args)
	return c, err
}

// rulesSent waits for a machine to take its rules.
type rulesSent struct{ o *Overlord }

// Result implements session.Waiter.
func (w rulesSent) Result(s *session.Session, _ uint64, body []byte) {
	if why := notTaken(body); why != "" {
		w.o.log.Warn("a minion does not take its rules", "machine", s.Peer().Name, "why", why)
	}
}

// Lost implements session.Waiter.
func (rulesSent) Lost(*session.Session, uint64, error) {}
