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
	const insert = "INSERT INTO job_settings (job, due_us, settings) VALUES ($1, $2, $3)"
	return tx.exec(ctx, insert, id[:], due.UnixMicro(), tx.w.db.sealSettings(id, list))
}

func (db *DB) sealSettings(id call.JobID, list []setting.Setting) []byte {
	plain, _ := json.Marshal(list) // Its fields cannot fail.
	return db.sealKey.Seal(id[:], plain)
}

// openSettings returns none if they are sealed with another key, under which the job could not resume either.
func (db *DB) openSettings(id call.JobID, sealed []byte) (list []setting.Setting) {
	if plain, err := db.sealKey.Open(id[:], sealed); err == nil {
		_ = json.Unmarshal(plain, &list) // The seal vouches for it.
	}
	return list
}

// redactSettings keeps what a job has set, so that no older order undoes it, and forgets the digests of the values.
func (tx *Tx) redactSettings(ctx context.Context, id call.JobID) error {
	scanSealed := func(s scan.Row) (sealed []byte, err error) {
		err = s.Scan(&sealed)
		return sealed, err
	}
	rows, err := scan.All(ctx, tx, scanSealed, "SELECT settings FROM job_settings WHERE job = $1", id[:])
	if err != nil || len(rows) == 0 {
		return err
	}
	list := tx.w.db.openSettings(id, rows[0])
	setting.HideDigests(list, id.String())
	return tx.exec(ctx, "UPDATE job_settings SET settings = $1 WHERE job = $2", tx.w.db.sealSettings(id, list), id[:])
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
		j.Settings = db.openSettings(j.Job, sealed)
		return j, nil
	}
	const query = `SELECT s.job, j.operator, s.settings FROM job_settings s JOIN jobs j ON j.id = s.job
		WHERE s.due_us > $1 AND s.due_us <= $2 ORDER BY s.due_us DESC`
	return scan.All(ctx, db.q, scanSettings, query, after.UnixMicro(), until.UnixMicro())
}
