package overlord

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"dominion/api/apipb"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/overlord/shared/storage"
)

// redoStop gives a stop that an earlier process could not store to its part. The stop was admitted back then.
func (o *Overlord) redoStop(ctx context.Context, note *storage.StopNote) error {
	switch note.Kind {
	case storage.JobCancel, storage.JobPause:
		return o.jobs.RedoStop(ctx, note)
	case storage.JobRefusals:
		o.jobs.RedoRefusals(note)
		return nil
	case storage.SchedulePause, storage.ScheduleRemove:
		o.schedules.RedoStop(ctx, note)
		return nil
	case storage.MaintenanceSet:
		return o.Storage.RedoMaintenance(ctx, note)
	case storage.CertRevoke:
		return o.certs.Removals.RedoRevocation(ctx, note)
	}
	return fmt.Errorf("unknown kind of stop %.60q", note.Kind)
}

func (o *Overlord) warnOfDamagedStops() []*apipb.Notice {
	path := filepath.Join(o.Dir.Path(), statedir.DamagedStops)
	_, err := os.Lstat(path)
	if err != nil {
		return nil
	}
	return []*apipb.Notice{{
		Subject: "stops", Level: apipb.NoticeWarning,
		Text: "a restart may have undone stops that were not stored yet; repeat them, and then delete " + path,
	}}
}
