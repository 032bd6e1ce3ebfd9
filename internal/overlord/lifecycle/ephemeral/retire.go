package ephemeral

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

const (
	// vacateTime is how long a machine must have been offline before a successor gets its name.
	vacateTime = time.Minute
	// mostAtOnce limits the machines of one transaction. The others follow a second later.
	mostAtOnce = 500
	// maxNoticeNames limits the bytes of folded names in a notice.
	maxNoticeNames = 200
)

// ownMachine is an ephemeral machine of this overlord at one look.
type ownMachine struct {
	enrol.EphemeralMachine
	state     sessiontable.State
	isExcused bool // isExcused reports whether it is offline for a maintenance or a reboot.

	hasArrived bool // hasArrived reports whether a session has just begun, which may be over already.
}

// lookAt returns the state of machines. It leaves out the state of one that is no longer in the fleet.
func (k *Keeper) lookAt(all []enrol.EphemeralMachine, now time.Time) []ownMachine {
	if len(all) == 0 {
		return nil
	}

	isExcused, machines := k.Presence.NewExcuses(now), make([]ownMachine, len(all))
	for i, m := range all {
		state, _ := k.Fleet.State(m.Name)
		machines[i] = ownMachine{EphemeralMachine: m, state: state}
		machines[i].isExcused = state.Session == nil && (isExcused(m.Name, &state) || k.above.spares(m.Name))
	}
	return machines
}

// retireOverdue retires the machines that have been offline for their time.
func (k *Keeper) retireOverdue(ctx context.Context) error {
	k.retiring.Lock()
	defer k.retiring.Unlock()
	now := time.Now()
	machines := k.lookAt(k.Storage.Ephemeral.ListOwn(), now)

	var offline []sighting
	for _, m := range machines {
		if m.state.Session == nil {
			offline = append(offline, sighting{name: m.Name, left: m.state.Since, isExcused: m.isExcused})
		}
	}
	k.publishOffline(offline)
	counted := k.clocks.advance(now, k.canMachinesReturn(), offline)
	k.watchReturnsLocked(machines, now)
	if counted == nil {
		return nil
	}

	var due []storage.Retirement
	for _, m := range machines {
		if m.state.Session == nil && len(due) < mostAtOnce && k.clocks.claim(m.Name, m.state.Since, m.After) {
			due = append(due, storage.Retirement{Name: m.Name, Why: m.describeAbsence(m.After)})
		}
	}
	return errors.Join(k.watchPools(ctx, machines, counted, now), k.retireLocked(ctx, due))
}

func (m *ownMachine) describeAbsence(least time.Duration) string {
	return fmt.Sprintf("offline for %s (%s); enrolled by token %s", phrase.Duration(least), m.state.Reason, m.Token)
}

// Vacate retires a machine early because a successor asks for its name, if it has been offline for a minute.
func (k *Keeper) Vacate(ctx context.Context, name string) error {
	k.retiring.Lock()
	defer k.retiring.Unlock()
	own, ok := k.Storage.Ephemeral.Own(name)
	if !ok {
		return nil
	}

	m := k.lookAt([]enrol.EphemeralMachine{own}, time.Now())[0]
	if m.state.Session != nil || m.isExcused || !k.clocks.claim(name, m.state.Since, vacateTime) {
		return nil
	}
	why := "a successor takes its name; " + m.describeAbsence(vacateTime)
	return k.retireLocked(context.WithoutCancel(ctx), []storage.Retirement{{Name: name, Why: why}})
}

// retireLocked takes own machines out of the fleet.
func (k *Keeper) retireLocked(ctx context.Context, due []storage.Retirement) error {
	if len(due) == 0 {
		return nil
	}
	names, ids := make([]string, len(due)), make([]pki.Identity, len(due))
	for i, r := range due {
		names[i], ids[i] = r.Name, pki.Identity{Role: pki.Minion, Name: r.Name}
		due[i].IsNameShared = len(k.Directory.Now().Find(r.Name)) > 1
	}
	slices.Sort(names)
	defer k.clocks.release(names)

	if err := k.Storage.Retire(ctx, k.Actor(), due); err != nil {
		return fmt.Errorf("retire %s: %w", phrase.FoldedNames(names), err)
	}
	k.Storage.Ephemeral.WhileLeaving(names, func() { k.Certs.DropRevoked(ids) }) // That also reviews the jobs.
	k.Log.Info("machines retired", "machines", phrase.FoldedNames(names))
	return k.announceRetired(ctx, names...)
}

// announceRetired tells all parts of own machines.
func (k *Keeper) announceRetired(ctx context.Context, names ...string) error {
	return k.Directory.Announce(ctx, directory.Change{Kind: directory.Retired, Names: nameset.Of(names...)})
}

// publishOffline explains in the status why some machines are not connected, and are no problem.
func (k *Keeper) publishOffline(offline []sighting) {
	var names []string
	for _, s := range offline {
		if _, isInFleet := k.Fleet.State(s.name); isInFleet {
			names = append(names, s.name)
		}
	}

	var notices []*apipb.Notice
	if len(names) > 0 {
		text := "these machines are offline, and will be retired unless they reconnect: " +
			truncate.Marked(phrase.ReadableNames(names), maxNoticeNames)
		notices = append(notices, &apipb.Notice{Subject: "ephemeral", Level: apipb.NoticeInfo, Text: text})
	}
	k.offlineNotice.Store(&notices)
}
