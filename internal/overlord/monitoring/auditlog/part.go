// Package auditlog lists, verifies and indexes the audit log, and copies the machines' records of Func calls into it.
// Each part writes its own records, through package storage.
package auditlog

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/wire/session"
)

// Part adds the API and the upkeep of the audit log.
func (a *Service) Part() core.Part {
	return core.Part{
		Tasks: []*core.Task{
			core.OnChange("append pending records to the audit log",
				func(ctx context.Context) error { return a.Storage.DB.AppendOwed(ctx) }).AtMostEvery(3 * time.Second),
			core.OnChange("index the audit log",
				func(ctx context.Context) error { return a.Storage.DB.IndexLog(ctx) }).AtMostEvery(keyring.ClockEvery),
		},
		FromMachines: []session.Route{
			session.Handle(session.MethodRecords, func(ctx context.Context, s *session.Session, b []byte) (any, error) {
				return a.minionRecords(ctx, s.Peer().Name, b)
			}),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewAuditServiceHandler(a, options))
			mux.Handle(apipbconnect.NewProofServiceHandler(a, options))
		},
	}
}
