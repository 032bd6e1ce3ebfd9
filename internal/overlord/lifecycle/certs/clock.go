package certs

import (
	"context"
	"time"
)

// renewPause is the delay before a failed renewal is retried.
const renewPause = time.Minute

// CheckClock detects clock jumps, renews due certificates, and cuts peers with expired ones.
func (cm *Manager) CheckClock(ctx context.Context) {
	now, sure := cm.Clock.Look()
	if by := cm.Clock.Jumped(); by != 0 {
		cm.Log.Warn("the clock jumped, or this overlord was down for a long time; check the clock. For a day, no results, records, events or revocations are removed because of their age",
			"by", by.Round(time.Second).String(), "clock", now.UTC().Format(time.RFC3339))
		cm.MarkClock(ctx)
		cm.unlisted.Store(true)
	}
	if cm.Keys.Root != nil && (cm.Keys.Due(now) || !cm.renewFailed.IsZero()) && time.Since(cm.renewFailed) >= renewPause {
		cm.RenewOwn(ctx, now)
		cm.CheckExpiries(ctx, now)
	}
	if sure { // a wrong clock would cut every machine's session
		cm.cutExpired(now)
		cm.Access.CutLapsed(ctx, now)
	}
}

// RenewOwn renews those of this overlord's own certificates that are due.
func (cm *Manager) RenewOwn(ctx context.Context, now time.Time) {
	cm.renewFailed = time.Time{}
	err := cm.Keys.Renew(now)
	if err == nil {
		err = cm.Hosts.StoreIssuers(ctx)
	}
	if err != nil {
		cm.renewFailed = time.Now()
		cm.Log.Error("cannot renew the overlord's own certificates", "error", err)
		return // a new issuing CA must not sign until it is in the store
	}
	cm.Registrar.SetIssuing(cm.Keys.Issuing.Load())
}

// Relist restores entries that a wrong clock may have pruned from the revocation list.
func (cm *Manager) Relist(ctx context.Context) {
	if !cm.unlisted.Swap(false) {
		return
	}
	if err := cm.Registrar.Relist(ctx); err != nil && ctx.Err() == nil {
		cm.unlisted.Store(true)
		cm.Log.Warn("cannot compare the revocation list with the store; retrying", "error", err)
	}
}

// ScheduleRelist makes the next Relist compare the revocation list with the store.
func (cm *Manager) ScheduleRelist() { cm.unlisted.Store(true) }
