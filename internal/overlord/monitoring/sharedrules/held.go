package sharedrules

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// The documents of an overlord on hold are those of its backup, and may have rules that were deleted since. So it
// sends none. It says only which rules must stop.

// prepareStops returns the messages of an overlord on hold.
func (k *Keeper) prepareStops(context.Context) (delivery.Compose, error) {
	m := delivery.NewMessage(k.listStops())
	return func(*session.Session) *delivery.Message { return m }, nil
}

func (k *Keeper) listStops() rules.Stops {
	k.mu.Lock()
	defer k.mu.Unlock()
	stops := rules.Stops{
		Versions: append([]rules.Version{}, k.stopsAbove.Versions...), Signers: slices.Clone(k.stopsAbove.Signers),
	}
	for _, group := range slices.Sorted(maps.Keys(k.own)) {
		stops.Versions = append(stops.Versions, k.describeVersion(k.own[group], true))
	}

	if k.hasHeardParent {
		stops.OnlyRestored = k.Config.Name
		for _, d := range k.inherited {
			stops.Versions = append(stops.Versions, k.describeVersion(groupRules{Opened: d}, false))
		}
	}

	for _, banned := range slices.Sorted(maps.Keys(k.Storage.ListBans())) {
		if id, err := pki.ParseIdentity(banned); err == nil && id.Role == pki.Operator {
			stops.Signers = append(stops.Signers, id.Name)
		}
	}
	return stops
}

func (k *Keeper) describeVersion(d groupRules, isOwn bool) rules.Version {
	v := rules.Version{Overlord: d.Overlord, Group: d.Group, Serial: d.Serial}
	if k.whyNot(d, isOwn) == nil {
		for _, r := range d.ListRunning() {
			v.Keep = append(v.Keep, r.Name)
		}
	}
	return v
}

// inheritStops applies the message of a parent on hold.
func (k *Keeper) inheritStops(ctx context.Context, stops *rules.Stops) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopsAbove = *stops
	k.Resend()
	if k.inherited == nil {
		return nil
	}

	kept, list := []rules.Opened{}, []rules.Signed{}
	for _, d := range k.inherited {
		if d, goesOn := stops.Apply(d); goesOn {
			kept, list = append(kept, d), append(list, d.Signed)
		}
	}
	k.inherited = kept

	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	return k.saveInherited(ctx, string(text))
}

// isDeletion reports whether a document has fewer rules than the one before, and no new or changed one.
func isDeletion(before, after []rules.Shared) bool {
	isNew := func(r rules.Shared) bool { return !slices.Contains(before, r) }
	return len(after) < len(before) && !slices.ContainsFunc(after, isNew)
}
