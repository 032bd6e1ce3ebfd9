package backupstatus

import (
	"context"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/text/truncate"
)

// API serves dominion.v1.BackupService.
type API struct{ *core.Core }

// RecordBackup implements BackupServiceHandler.
func (a API) RecordBackup(ctx context.Context, r *apipb.RecordBackupRequest,
) (*apipb.RecordBackupResponse, error) {
	c := caller.From(ctx)
	if !c.Local {
		return nil, call.Errorf(call.Denied, "only root on the overlord's host may create backups")
	}
	detail := "sha256:" + truncate.Bytes(r.Sha256, 64)
	if r.Encrypted {
		detail += ", encrypted"
	}
	err := a.Storage.Record(ctx, &auditpb.Record{
		Actor: c.Actor(), Action: "overlord.backup", Subject: truncate.Bytes(r.File, 250), Detail: detail,
	})
	if err != nil {
		return nil, err
	}
	return &apipb.RecordBackupResponse{}, nil
}
