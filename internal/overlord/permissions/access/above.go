package access

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/wire/session"
)

// metaLimits holds the limits that the parent sent last.
var metaLimits = meta.NewKey[session.PolicyLimits]("limits_above", meta.JSON, meta.Fail)

// An operator's certificate is valid at every overlord. A sub-overlord without a policy would so be a way around the
// policy of its parent, and it therefore serves no operators while the parent has one.

type limits struct {
	above  atomic.Value // It holds a session.PolicyLimits.
	sender *delivery.Sender
}

func (ac *Control) limitsAbove() session.PolicyLimits {
	above, _ := ac.limits.above.Load().(session.PolicyLimits)
	return above
}

func (ac *Control) limitsForSubs() session.PolicyLimits {
	hasPolicy := ac.limitsAbove().Calls || ac.Policy() != nil
	return session.PolicyLimits{Calls: hasPolicy, Reading: hasPolicy}
}

func (ac *Control) useLimits(text []byte) error {
	var above session.PolicyLimits
	if err := json.Unmarshal(text, &above); err != nil {
		return call.Errorf(call.Invalid, "the limits of the parent: %v", err)
	}
	ac.limits.above.Store(above)
	return nil
}

// LoadLimits reads what the parent said last, which holds while it is away.
func (ac *Control) LoadLimits(ctx context.Context) error {
	above, found, err := metaLimits.Get(ctx, ac.Storage.DB)
	if found {
		ac.limits.above.Store(above)
	}
	return err
}

// InheritLimits answers session.limits. They hold even if the store fails, and the parent then repeats them.
func (ac *Control) InheritLimits(ctx context.Context, args []byte) error {
	if err := ac.useLimits(args); err != nil {
		return err
	}
	above := ac.limitsAbove()
	switch stored, _, err := metaLimits.Get(ctx, ac.Storage.DB); {
	case errors.Is(err, meta.ErrDamaged):
		ac.Log.Warn("replacing the stored policy limits from the parent, which are damaged", "error", err)
	case err != nil || stored == above:
		return err
	}
	return ac.Storage.DB.Update(store.Important(ctx), func(tx *store.Tx) error {
		_, err := tx.Audit(&auditpb.Record{Actor: ac.Actor(), Action: "parent.limits", Subject: ac.Config.Name})
		return errors.Join(err, metaLimits.Set(ctx, tx, above))
	})
}

func (ac *Control) newLimitSender() *delivery.Sender {
	return delivery.New(ac.Core, delivery.Kind{
		Method: session.MethodLimits, Subject: "policy", OnlySubs: true, DuringHold: true,
		Prepare: delivery.SendToAll(ac.limitsForSubs),
		Version: func() any {
			if p := ac.Policy(); p != nil && p.Digest() == "" {
				return nil // The file is missing or refused, so the last word stands.
			}
			return ac.limitsForSubs()
		},
	})
}

// checkLimitsAbove returns an error if this overlord must serve no operator over the network.
func (ac *Control) checkLimitsAbove() error {
	if ac.limitsAbove().Calls && ac.Policy() == nil {
		return call.Errorf(call.Denied, "overlord/%s has no policy, unlike its parent, so it serves only "+
			"root and the parent; go through the parent, or copy the policy here", ac.Config.Name)
	}
	return nil
}

// LimitNotices says where the limits of a parent's policy shut operators out.
func (ac *Control) LimitNotices() (out []*apipb.Notice) {
	if err := ac.checkLimitsAbove(); err != nil {
		out = append(out, &apipb.Notice{Subject: "policy", Level: apipb.NoticeInfo, Text: call.DetailOf(err)})
	}
	return out
}
