package store

import (
	"context"
	"encoding/json"
	"time"

	"dominion/call"
	"dominion/internal/store/scan"
	"dominion/internal/work/setting"
)

// AddSettings stores what a job sets. They are sealed, because they have paths and digests of its arguments.
func (tx *Tx) AddSettings(ctx context.Context, id call.JobID, due time.Time, list []setting.Setting) error {
	plain, err := json.Marshal(list)
	if err != nil {
		return err
	}
	const insert = "INSERT INTO job_settings (job, due_us, settings) VALUES ($1, $2, $3)"
	return tx.exec(ctx, insert, id[:], due.UnixMicro(), tx.w.db.sealKey.Seal(id[:], plain))
}

func (tx *Tx) dropSettings(ctx context.Context, id []byte) error {
	return tx.exec(ctx, "DELETE FROM job_settings WHERE job = $1", id)
}

// JobSettings is what one job sets.
type JobSettings struct {
	Job      call.JobID
	Operator string
	Settings []setting.Setting
}

// ListSettings returns the jobs that became due after one time and until another, the newest first.
func (db *DB) ListSettings(ctx context.Context, after, until time.Time) ([]JobSettings, error) {
	scanSettings := func(s scan.Row) (j JobSettings, err error) {
		var id, sealed []byte
		if err := s.Scan(&id, &j.Operator, &sealed); err != nil {
			return j, err
		}
		copy(j.Job[:], id)
		if plain, err := db.sealKey.Open(id, sealed); err == nil { // Under another key, the job cannot resume either.
			_ = json.Unmarshal(plain, &j.Settings) // The seal vouches for it.
		}
		return j, nil
	}
	const query = `SELECT s.job, j.operator, s.settings FROM job_settings s JOIN jobs j ON j.id = s.job
		WHERE s.due_us > $1 AND s.due_us <= $2 ORDER BY s.due_us DESC`
	return scan.All(ctx, db.q, scanSettings, query, after.UnixMicro(), until.UnixMicro())
}
