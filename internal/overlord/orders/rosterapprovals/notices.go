package rosterapprovals

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/sshsig"
	"dominion/internal/wire/enrol"
	"dominion/target"
)

// metaFindings holds the findings across restarts.
var metaFindings = meta.NewKey[storedFindings]("roster_findings", meta.JSON,
	meta.Report("ignoring the stored list of roster problems, which cannot be read"))

// findings holds the problems that must outlast a session and a restart.
type findings struct {
	saving sync.Mutex // saving keeps the writes in order.

	mu      sync.Mutex
	faulty  map[string]roster.State // faulty has the machines that were last seen with a problem. It is only replaced.
	removed map[string][][]byte     // removed has the keys that each removed operator had in the roster.
	isDirty bool
}

type storedFindings struct {
	Faulty  []roster.Holders    `json:"faulty"`
	Removed map[string][][]byte `json:"removed"`
}

func (f *findings) listFaulty() map[string]roster.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.faulty
}

func (f *findings) setFaulty(faulty map[string]roster.State) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !maps.Equal(f.faulty, faulty) {
		f.faulty, f.isDirty = faulty, true
	}
}

func (f *findings) listRemoved() map[string][][]byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.removed)
}

// setRemoved forgets the operator if there are no keys.
func (f *findings) setRemoved(name string, keys [][]byte) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isDirty = true
	if keys == nil {
		delete(f.removed, name)
		return
	}
	if f.removed == nil {
		f.removed = make(map[string][][]byte)
	}
	f.removed[name] = keys
}

// takeUnsaved returns nil if nothing has changed since the last call.
func (f *findings) takeUnsaved() *storedFindings {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDirty {
		return nil
	}
	f.isDirty = false

	by, stored := make(map[roster.State][]string), storedFindings{Removed: maps.Clone(f.removed)}
	for _, name := range slices.Sorted(maps.Keys(f.faulty)) {
		by[f.faulty[name]] = append(by[f.faulty[name]], name)
	}
	for state, names := range by {
		stored.Faulty = append(stored.Faulty, roster.Holders{State: state, Machines: target.Fold(names)})
	}
	return &stored
}

func (k *Keeper) saveFindings(ctx context.Context) error {
	f := &k.findings
	f.saving.Lock()
	defer f.saving.Unlock()
	stored := f.takeUnsaved()
	if stored == nil {
		return nil
	}

	err := k.Storage.DB.Update(ctx, func(tx *store.Tx) error { return metaFindings.Set(ctx, tx, *stored) })
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.isDirty = true
	}
	return err
}

func (k *Keeper) loadFindings(ctx context.Context) error {
	stored, found, err := metaFindings.Get(ctx, k.Storage.DB)
	if !found {
		return err
	}

	k.findings.faulty, k.findings.removed = make(map[string]roster.State), stored.Removed
	for _, h := range stored.Faulty {
		names, err := target.Unfold(h.Machines)
		if err != nil {
			k.Log.Warn("the roster problems of some machines are unknown until they connect", "error", err)
		}
		for _, name := range names {
			k.findings.faulty[name] = h.State
		}
	}
	return nil
}

// NoteRemoved remembers the keys that a removed operator still has in the roster.
func (k *Keeper) NoteRemoved(ctx context.Context, name string) {
	v := k.newest()
	if v == nil || !v.Has(name) {
		return
	}
	var keys [][]byte
	for _, key := range v.KeysOf(name) {
		keys = append(keys, []byte(key))
	}
	k.findings.setRemoved(name, keys)
	if err := k.saveFindings(context.WithoutCancel(ctx)); err != nil {
		k.Log.Warn("the keys of a removed operator could not be stored yet", "operator", name, "error", err)
	}
}

// findOwner returns the first person who has one of some keys, or "". v may be nil.
func findOwner(v *roster.Version, keys [][]byte) string {
	if v == nil {
		return ""
	}
	for _, key := range keys {
		if owner := v.OwnerOf(sshsig.Key(key)); owner != "" {
			return owner
		}
	}
	return ""
}

// dropSettledRemovals forgets the removed operators whose keys have left the roster, or who have a login again.
func (k *Keeper) dropSettledRemovals(ctx context.Context) error {
	isLive := func(c enrol.Cert) bool { return c.Live(time.Now()) }
	for name, keys := range k.findings.listRemoved() {
		certs, err := k.Storage.DB.CertsOf(ctx, string(pki.Operator), name)
		if err != nil {
			return err
		}
		if findOwner(k.newest(), keys) == "" || slices.ContainsFunc(certs, isLive) {
			k.findings.setRemoved(name, nil)
		}
	}
	return nil
}

// Notices names the machines on which the roster is not in force, and the removed operators whose keys still count.
func (k *Keeper) Notices() (out []*apipb.Notice) {
	newest := k.newest()
	if newest == nil && len(k.listPeers()) == 0 && len(k.findings.listFaulty()) == 0 {
		return nil
	}
	say := func(level, text string) {
		out = append(out, &apipb.Notice{Subject: "roster", Level: level, Text: text})
	}
	if newest != nil {
		say(apipb.NoticeInfo, fmt.Sprintf("version %d (%s)", newest.Serial, roster.Shorten(newest.Digest)))
	}
	if newest != nil && !slices.Contains(newest.Roots, k.Keys.Pin()) {
		say(apipb.NoticeWarning, "the roster does not name this overlord's root key; see: dominion roster move --help")
	}
	if newest != nil && newest.Misread != nil {
		say(apipb.NoticeFailure, fmt.Sprintf("the roster is not in force as it is written: %v; correct it with: "+
			"dominion roster edit", newest.Misread))
	}
	for _, text := range slices.Concat(k.reviewMachines(newest), k.describeRemoved(newest)) {
		say(apipb.NoticeWarning, text)
	}
	return out
}

// reviewMachines describes the machines with a problem, and remembers them, since going offline fixes nothing.
func (k *Keeper) reviewMachines(newest *roster.Version) (texts []string) {
	chain, by, faulty := k.links(), make(map[string][]string), make(map[string]roster.State)
	for state, names := range k.groupOwn() {
		what := ""
		switch {
		case state.IsAway && state.IsUnknown:
		case state.Problem != "":
			what = "%s cannot use or store the roster; see: dominion roster status"
		case state.Serial > 0 && findDigest(chain, state.Digest) == 0:
			what = "this overlord does not have the roster version used by %s; see: dominion roster status"
		case state.Serial == 0 && newest != nil:
			what = "the roster does not protect %s; see: dominion roster status"
			names = slices.DeleteFunc(names, newest.IsExempt)
		}
		if what == "" || len(names) == 0 {
			continue
		}
		by[what] = append(by[what], names...)
		state.IsAway = false // That describes the session.
		for _, name := range names {
			faulty[name] = state
		}
	}
	k.findings.setFaulty(faulty)

	for _, what := range slices.Sorted(maps.Keys(by)) {
		slices.Sort(by[what])
		texts = append(texts, fmt.Sprintf(what, truncate.Marked(target.Fold(by[what]), 200)))
	}
	return texts
}

func (k *Keeper) describeRemoved(newest *roster.Version) (texts []string) {
	removed := k.findings.listRemoved()
	for _, name := range slices.Sorted(maps.Keys(removed)) {
		owner, where := findOwner(newest, removed[name]), "in the roster"
		if owner == "" {
			continue
		}
		if owner != name {
			where += ", for " + owner
		}
		texts = append(texts, fmt.Sprintf("the operator %s %s %s; remove it with: dominion roster edit",
			name, roster.RemovedKeyCounts, where))
	}
	return texts
}
