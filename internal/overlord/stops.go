package overlord

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/unstoredstops"
)

// redoStop gives a stop that an earlier process could not store to its part. The stop was admitted back then.
func (o *Overlord) redoStop(ctx context.Context, note *unstoredstops.Note) error {
	switch note.Kind {
	case unstoredstops.JobCancel, unstoredstops.JobPause:
		return o.jobs.RedoStop(ctx, note)
	case unstoredstops.JobRefusals:
		o.jobs.RedoRefusals(note)
		return nil
	case unstoredstops.SchedulePause, unstoredstops.ScheduleRemove:
		o.schedules.RedoStop(ctx, note)
		return nil
	case unstoredstops.MaintenanceSet:
		return o.Storage.RedoMaintenance(ctx, note)
	case unstoredstops.CertRevoke:
		return o.certs.Removals.RedoRevocation(ctx, note)
	}
	return fmt.Errorf("unknown kind of stop request %.60q", note.Kind)
}

func (o *Overlord) warnOfDamagedStops() []*apipb.Notice {
	path := filepath.Join(o.Dir.Path(), statedir.DamagedStops)
	_, err := os.Lstat(path)
	if err != nil {
		return nil
	}
	return []*apipb.Notice{{
		Subject: "stops", Level: apipb.NoticeWarning,
		Text: "a restart may have undone stop requests, such as cancellations, that were not stored yet; repeat " +
			"them, and then delete " + path,
	}}
}
