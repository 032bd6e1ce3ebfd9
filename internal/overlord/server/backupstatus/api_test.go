package backupstatus

import (
	"testing"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/trust/pki"
)

func TestRemoteOperatorCannotClaimBackup(t *testing.T) {
	ctx := caller.With(t.Context(), caller.Caller{Identity: pki.Identity{Role: pki.Operator, Name: caller.Root}})
	_, err := API{}.RecordBackup(ctx, &apipb.RecordBackupRequest{File: "/backup"})
	if call.CodeOf(err) != call.Denied {
		t.Errorf("RecordBackup = %v; want it denied", err)
	}
}
