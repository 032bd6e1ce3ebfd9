package sqlite

import (
	"context"
	"errors"
)

// EmptyLog moves the write-ahead log into the file and truncates it. It waits a few seconds for readers.
func (l *sqliteLink) EmptyLog(ctx context.Context) (emptied bool, err error) {
	var busy, frames, moved int
	err = l.conn.QueryRowContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &frames, &moved)
	return err == nil && busy == 0, err
}

// TryEmptyLog is EmptyLog without the wait.
func (l *sqliteLink) TryEmptyLog(ctx context.Context) (emptied bool, err error) {
	if _, err = l.conn.ExecContext(ctx, "PRAGMA busy_timeout = 0"); err == nil {
		emptied, err = l.EmptyLog(ctx)
	}
	_, resetErr := l.conn.ExecContext(ctx, "PRAGMA "+busyTimeout)
	return emptied && resetErr == nil, errors.Join(err, resetErr)
}

// maxRebuilt is the size of the largest file that Rebuild accepts. All writes wait for that.
const maxRebuilt = 512 << 20

// Rebuild writes the file anew, without its unused parts.
func (l *sqliteLink) Rebuild(ctx context.Context) error {
	const query = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"
	var size int64
	if err := l.conn.QueryRowContext(ctx, query).Scan(&size); err != nil {
		return err
	}
	if size > maxRebuilt {
		return errors.New("the database is too large to rebuild while it is in use")
	}
	_, err := l.conn.ExecContext(ctx, "VACUUM")
	return err
}
