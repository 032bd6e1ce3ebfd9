package ephemeral

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/phrase"
	"dominion/internal/wire/enrol"
)

const (
	sweepEvery = time.Hour
	// warnTime is how long before its expiry a token is reported, or the last tenth of its life if that is less.
	warnTime = 14 * 24 * time.Hour
	// idleTime is how long after its last machine a pool without a valid token is still reported.
	idleTime = 7 * 24 * time.Hour

	// A token with a shorter life or fewer uses was made for the moment, and is in no launch template.
	templateLife = 24 * time.Hour
	templateUses = 10
)

// poolToken is an ephemeral token with its present use.
type poolToken struct {
	storage.EphemeralToken
	used   uint64
	isGone bool   // isGone reports whether the store no longer has it.
	lost   string // lost says which right its maker has lost, if any.
}

// describeEnd completes a sentence about a token that can enrol no more machines, or soon cannot. It returns "" for a
// sound one.
func (t poolToken) describeEnd(now time.Time) (text string, isOver bool) {
	switch {
	case !now.Before(t.Expires):
		return "expired at " + phrase.StampOf(&t.Expires), true
	case t.isGone:
		return "was revoked, either together with the operator who created it or by a restore", true
	case t.lost != "":
		return "is refused, because its maker " + t.lost, true
	case t.used >= t.Uses:
		return "is used up", true
	case t.Expires.Sub(now) < min(warnTime, t.Expires.Sub(t.Created)/10):
		return "expires at " + phrase.StampOf(&t.Expires), false
	case 10*(t.Uses-t.used) <= t.Uses:
		return fmt.Sprintf("has %d of its %d uses left", t.Uses-t.used, t.Uses), false
	}
	return "", false
}

// describePool returns a warning about the newest token of a pool, unless one of its tokens is sound.
func describePool(tokens []poolToken, isInUse bool, now time.Time) string {
	tokens = slices.DeleteFunc(slices.Clone(tokens), func(t poolToken) bool {
		return t.IsDismissed || t.Uses < templateUses || t.Expires.Sub(t.Created) < templateLife
	})
	isSound := func(t poolToken) bool {
		text, _ := t.describeEnd(now)
		return text == ""
	}
	if len(tokens) == 0 || slices.ContainsFunc(tokens, isSound) {
		return ""
	}

	newest := slices.MaxFunc(tokens, func(a, b poolToken) int { return a.Created.Compare(b.Created) })
	end, isOver := newest.describeEnd(now)
	effect := "; after that, no new machine can enrol with it"
	if isOver {
		effect = ", so no new machine can enrol with it"
	}
	if isOver && !isInUse {
		return ""
	}
	if newest.Name == "" {
		return fmt.Sprintf("the ephemeral token %s and the labels that it gave to its machines were lost in a "+
			"restore; set the labels again, and create a new token for the launch templates by adding the old "+
			"token's labels and networks to: "+
			"dominion token create --cloud-init --succeeds %[1]s --name PATTERN --to user-data", newest.ID)
	}
	return fmt.Sprintf("the ephemeral token %s %s%s; to create a new one for the launch templates: "+
		"dominion token create --cloud-init --succeeds %[1]s --to user-data", newest.ID, end, effect)
}

// checkTokens warns of the pools that can soon get no new machines.
func (k *Keeper) checkTokens(ctx context.Context) error {
	pools, err := k.readPools(ctx)
	if err != nil {
		return err
	}
	if err := k.sweep(ctx, len(pools) > 0); err != nil {
		return err
	}
	for _, m := range k.Storage.Ephemeral.ListOwn() {
		k.recentPools[m.Pool] = true
	}

	var notices []*apipb.Notice
	unwanted := make(map[string]bool)
	for _, pool := range slices.Sorted(maps.Keys(pools)) {
		unwanted[pool] = !slices.ContainsFunc(pools[pool], func(t poolToken) bool { return !t.IsDismissed })
		if text := describePool(pools[pool], k.recentPools[pool], time.Now()); text != "" {
			notices = append(notices, &apipb.Notice{Subject: "tokens", Level: apipb.NoticeWarning, Text: text})
		}
	}
	k.tokenNotices.Store(&notices)
	k.outages.setUnwanted(unwanted)
	return nil
}

// readPools returns the ephemeral tokens by their pool.
func (k *Keeper) readPools(ctx context.Context) (map[string][]poolToken, error) {
	all, err := k.Storage.ListEphemeralTokens(ctx)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	stored, err := k.Storage.DB.Tokens(ctx)
	if err != nil {
		return nil, err
	}

	present := make(map[string]enrol.Token, len(stored))
	for _, t := range stored {
		present[t.ID] = t
	}
	pools := make(map[string][]poolToken)
	for _, t := range all {
		now, isPresent := present[t.ID]
		lost, err := k.Certs.Access.JudgeToken(ctx, &k.Storage.DB.Reader, now)
		if err != nil {
			return nil, err
		}
		pools[t.Pool] = append(pools[t.Pool], poolToken{EphemeralToken: t, used: now.Used, isGone: !isPresent, lost: lost})
	}
	return pools, nil
}

// sweep deletes, once an hour, what retired machines have left.
func (k *Keeper) sweep(ctx context.Context, hasTokens bool) error {
	if k.recentPools == nil {
		k.recentPools = make(map[string]bool)
	}
	now, sure := k.TrustedTime()
	isUnused := !hasTokens && len(k.recentPools) == 0
	if isUnused || !sure || now.Sub(k.swept).Abs() < sweepEvery || k.isUnsettled() {
		return nil
	}

	pools, err := k.Storage.SweepRetired(ctx, k.Registrar, now, now.Add(-idleTime))
	if err == nil {
		k.swept, k.recentPools = now, pools
	}
	return err
}
