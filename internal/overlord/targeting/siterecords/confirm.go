package siterecords

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/sys/await"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/wire/session"
	"dominion/target"
)

// confirmTime is how long a command waits for the sites.
const confirmTime = 3 * time.Second

// metaConfirmed has a row for each direct sub-overlord that has answered an offer.
var metaConfirmed = meta.NewFamily[confirmation]("site_confirmed/", meta.JSON, meta.Warn)

// confirmation is the last word of a direct sub-overlord that had its copy.
type confirmation struct {
	Site        string    `json:"site"`
	Version     string    `json:"version"`
	Revocations uint64    `json:"revocations"`
	Policy      string    `json:"policy,omitempty"`      // Policy is the digest of this overlord's policy in that copy.
	Unconfirmed string    `json:"unconfirmed,omitempty"` // Unconfirmed has the folded sites below it that lack theirs.
	At          time.Time `json:"at"`
	// IsMissed reports whether a change has waited for the site in vain since. Machines that come and go also change
	// its copy, but are no reason for an alert.
	IsMissed bool `json:"missed,omitempty"`
}

// isBehind reports whether a site may lack something of an offer. One that has never answered does.
func (c confirmation) isBehind(o *offer) bool {
	if !o.isReady {
		return true
	}
	want := o.branches[c.Site]
	return want != nil && (c.Version != want.version || c.Revocations < o.revocations)
}

func (k *Keeper) findConfirmation(sub string) confirmation {
	k.copies.mu.Lock()
	defer k.copies.mu.Unlock()
	c := k.copies.confirmed[sub]
	c.Site = sub
	return c
}

func (k *Keeper) noteConfirmation(sub, policy string, got session.LimitsResult) {
	k.copies.mu.Lock()
	defer k.copies.mu.Unlock()
	k.copies.confirmed[sub] = confirmation{
		Site: sub, Version: got.Version, Revocations: got.Revocations, At: time.Now(),
		Unconfirmed: target.Fold(selectValidNames(got.Unconfirmed)), Policy: policy,
	}
}

func (k *Keeper) loadConfirmations(ctx context.Context) error {
	rows, err := metaConfirmed.All(ctx, k.Storage.DB)
	c := &k.copies
	for _, row := range rows {
		c.confirmed[row.Site] = row
	}
	c.stored = maps.Clone(c.confirmed)
	return err
}

// noteMissed marks the direct sub-overlords that lead to some paths, and lack their copies.
func (k *Keeper) noteMissed(paths []string) {
	o := k.readOffer()
	k.copies.mu.Lock()
	defer k.copies.mu.Unlock()
	for _, via := range paths {
		sub, _, _ := strings.Cut(via, "/")
		c := k.copies.confirmed[sub]
		c.Site = sub
		if o.isReady && c.isBehind(o) {
			c.IsMissed = true
			k.copies.confirmed[sub] = c
		}
	}
}

func (k *Keeper) storeConfirmations(ctx context.Context) error {
	c := &k.copies
	if len(c.stored) == 0 && len(k.Fleet.Subs()) == 0 { // Only this task changes stored.
		return nil
	}

	c.mu.Lock()
	maps.DeleteFunc(c.confirmed, func(sub string, _ confirmation) bool { return !k.Fleet.IsSub(sub) })
	rows := maps.Clone(c.confirmed)
	c.mu.Unlock()
	if maps.Equal(rows, c.stored) {
		return nil
	}

	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) (err error) {
		for sub := range c.stored {
			if _, stays := rows[sub]; !stays {
				err = errors.Join(err, metaConfirmed.At(sub).Delete(ctx, tx))
			}
		}
		for sub, row := range rows {
			if row != c.stored[sub] {
				err = errors.Join(err, metaConfirmed.At(sub).Set(ctx, tx, row))
			}
		}
		return err
	})
	if err == nil {
		c.stored = rows
	}
	return err
}

func (k *Keeper) listUnconfirmedNotices() []*apipb.Notice {
	k.copies.mu.Lock()
	defer k.copies.mu.Unlock()

	policy := k.access.OwnPolicy().Digest()
	var sites []string
	for sub, c := range k.copies.confirmed {
		hasOldPolicy := c.Policy != policy // A restart changes it without waiting for anybody.
		isOffline := k.Fleet.Session(sub) == nil && time.Since(k.Started) > confirmTime
		if c.IsMissed || hasOldPolicy && isOffline {
			sites = append(sites, sub)
		}
	}
	if len(sites) == 0 {
		return nil
	}
	text := "the latest policy, labels, groups, maintenances or revocations are not confirmed by " +
		phrase.ReadableNames(nameset.Sort(sites)) + ", so orders that are given or wait at or below it follow the " +
		"earlier ones"
	return []*apipb.Notice{{Subject: "sites", Level: apipb.NoticeWarning, Text: text}}
}

// ConfirmChange follows an operator's change that may take a right away or spare some machines. Nil stands for all
// machines. It names the sites that have not confirmed the change in the header of the request's answer.
func (k *Keeper) ConfirmChange(ctx context.Context, machines []string) {
	if k.Parent == nil && len(k.Fleet.Subs()) == 0 {
		return
	}
	if d := k.Directory.Now(); machines == nil {
		k.ConfirmAt(ctx, d.ListSites())
	} else {
		k.ConfirmAt(ctx, d.ListSitesOf(machines))
	}
}

// ConfirmAt is ConfirmChange for the sites at some paths.
func (k *Keeper) ConfirmAt(ctx context.Context, paths []string) {
	sites := k.AwaitConfirmation(ctx, paths)
	if request, ok := connect.CallInfoForHandlerContext(ctx); ok && len(sites) > 0 {
		request.ResponseHeader().Add(apipb.UnconfirmedHeader, phrase.ReadableNames(sites))
	}
}

// AwaitConfirmation is ConfirmAt, but returns the sites that have not confirmed.
func (k *Keeper) AwaitConfirmation(ctx context.Context, paths []string) (unconfirmed []string) {
	var reviewing sync.WaitGroup
	var elsewhere []string
	reviewing.Go(func() { elsewhere = k.confirmElsewhere(ctx) })
	below := k.awaitSites(ctx, confirmTime, paths)
	reviewing.Wait()
	return nameset.Sort(append(below, elsewhere...))
}

// confirmElsewhere returns the overlords outside this branch that lack a change of this site. Without a link, the top
// counts this site as silent, so only the other routes of its machines miss the change.
func (k *Keeper) confirmElsewhere(ctx context.Context) []string {
	unconfirmed, err := k.askForReview(ctx, "")
	if err != nil && k.Directory.Last().Copy.SharesMachines() {
		return []string{k.Parent.Name}
	}
	return unconfirmed
}

// awaitSites sends the copies, and waits for the sites at some paths. It returns the names of those that lack theirs.
func (k *Keeper) awaitSites(ctx context.Context, wait time.Duration, paths []string) (unconfirmed []string) {
	if len(paths) == 0 {
		return nil
	}
	began, o := time.Now(), k.readOffer()
	for _, sub := range k.Fleet.Subs() {
		if c := k.findConfirmation(sub); c.Unconfirmed != "" || c.Revocations < o.revocations {
			k.copies.sender.Repeat(sub)
		}
	}
	k.SendCopiesSoon()

	ctx, stop := context.WithTimeout(ctx, wait)
	defer stop()
	for pause := time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		unconfirmed, mayChange := k.listUnconfirmed(paths, began)
		if !mayChange || await.Sleep(ctx, pause) != nil {
			if len(unconfirmed) > 0 {
				k.noteMissed(paths)
			}
			return unconfirmed
		}
	}
}

// listUnconfirmed returns the sites among some paths that lack their copies, and whether one is worth waiting for.
func (k *Keeper) listUnconfirmed(paths []string, since time.Time) (unconfirmed []string, mayChange bool) {
	o := k.readOffer()
	for _, via := range paths {
		sub, _, _ := strings.Cut(via, "/")
		c := k.findConfirmation(sub)
		isBehind := c.isBehind(o)
		if !isBehind && !target.Contains(c.Unconfirmed, path.Base(via)) {
			continue
		}

		unconfirmed = append(unconfirmed, path.Base(via))
		mayAnswer := o.isReady && (k.Fleet.Session(sub) != nil || time.Since(k.Started) < confirmTime)
		if isAnswerDue := isBehind || c.At.Before(since); mayAnswer && isAnswerDue {
			mayChange = true
		}
	}
	return unconfirmed, mayChange
}

// IsSiteBehind reports whether some site may lack the revocation list in force. It does not use the store.
func (k *Keeper) IsSiteBehind() bool {
	return slices.ContainsFunc(k.Fleet.Subs(), func(sub string) bool {
		c := k.findConfirmation(sub)
		return c.Revocations < k.access.Revocations().Number() || c.Unconfirmed != ""
	})
}
