package overlord

import (
	"context"
	"slices"

	"dominion/api/apipb"
	"dominion/internal/overlord/backups"
)

// notices lists what the parts say about the things that an administrator has set up. It is called every second,
// so each part answers from memory or from a small file.
func (o *Overlord) notices() []*apipb.Notice {
	return slices.Concat(
		o.recovery.Notices(),
		o.access.PolicyNotices(),
		o.access.LimitNotices(),
		o.rosters.Notices(),
		o.signOn.Notices(),
		o.reloads.Notices(),
		o.events.HookNotices(),
		o.alerts.Notices(),
		o.jobs.Notices(),
		o.machines.Notices(),
		o.certs.RenameNotices(),
		o.hosts.MoveNotices(),
		o.routes.Notices(),
		o.rules.Notices(),
		o.schedules.Notices(),
		backups.Notices(o.Core),
		o.adviseStrictOrders(),
	)
}

func (o *Overlord) adviseStrictOrders() []*apipb.Notice {
	if o.Config.StrictOrders {
		return nil
	}
	return []*apipb.Notice{{
		Subject: "mistakes", Level: apipb.NoticeAdvice,
		Text: "only get a warning; to refuse them, set strict_orders: true in overlord.yaml and restart",
	}}
}

// raiseNotices keeps one event open for each subject that has a problem.
func (o *Overlord) raiseNotices(ctx context.Context) error {
	return o.events.RaiseNotices(ctx, o.notices())
}
