package jobs

import (
	"context"
	"strconv"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/internal/policy"
	"dominion/internal/store"
)

// Redact implements HistoryServiceHandler.
func (jm *Manager) Redact(ctx context.Context, r *connect.Request[apipb.RedactRequest]) (*connect.Response[apipb.RedactResponse], error) {
	c, err := jm.access.Admit(ctx, policy.AuditRedact, strconv.FormatUint(r.Msg.Record, 10))
	if err != nil {
		return nil, err
	}
	err = jm.Storage.DB.Update(ctx, func(tx *store.Tx) error { return tx.Redact(ctx, c.Actor(), int64(r.Msg.Record)) })
	return connect.NewResponse(&apipb.RedactResponse{}), err
}

// LateResults implements HistoryServiceHandler.
func (jm *Manager) LateResults(ctx context.Context, r *connect.Request[apipb.LateResultsRequest], out *connect.ServerStream[apipb.ResultGroup]) error {
	j, err := jm.oneJob(ctx, r.Msg.Job)
	if err != nil {
		return err
	}
	jm.collectBelow(ctx, j)
	for g, err := range jm.Storage.DB.LateResults(ctx, j.ID) {
		if err == nil {
			err = out.Send(groupPB(g))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
