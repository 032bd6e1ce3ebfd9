package sharedrules

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/minion/rules"
	"dominion/internal/overlord/shared/delivery"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/target"
)

// The documents of an overlord on hold are those of its backup, and may have rules that were deleted since. So it
// sends none. It says only which rules must stop.

const maxNames = 300 // maxNames limits the bytes of the names in a notice.

// prepareStops returns the messages of an overlord on hold.
func (k *Keeper) prepareStops() delivery.Compose {
	m := delivery.NewMessage(k.listStops())
	return func(s *session.Session) *delivery.Message {
		if !s.PeerHas(session.FeatureRuleStops) {
			return nil
		}
		return m
	}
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

	for _, banned := range slices.Sorted(maps.Keys(k.Storage.Restore().Banned)) {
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

// foldUnstoppable returns the folded names of the peers that have rules, but cannot stop single ones.
func foldUnstoppable(sessions []*session.Session) string {
	var names []string
	for _, s := range sessions {
		if s.PeerAnswers(session.MethodRules) && !s.PeerHas(session.FeatureRuleStops) {
			names = append(names, s.Peer().Name)
		}
	}
	return target.Fold(nameset.Sort(names))
}

// listStopNoticesLocked names the older peers while this overlord or one above it can send only stops.
func (k *Keeper) listStopNoticesLocked() []*apipb.Notice {
	hasStopped := func(d rules.Opened) bool { return len(d.Signed.Stopped) > 0 }
	isHeld := k.Storage.Held() && (len(k.own) > 0 || k.inherited != nil)
	if !isHeld && !slices.ContainsFunc(k.inherited, hasStopped) {
		return nil
	}

	names := foldUnstoppable(k.Fleet.Sessions())
	if names == "" {
		return nil
	}
	text := "these machines are too old to stop a deleted rule until the recovery of the restored overlord is " +
		"finished: " +
		truncate.Marked(names, maxNames)
	return []*apipb.Notice{{Subject: "rules", Level: apipb.NoticeWarning, Text: text}}
}
