package store

import (
	"context"
	"errors"
)

// wipeLog empties SQLite's write-ahead log, where the arguments of closed jobs would stay readable. It
// does not wait for readers: if one blocks it, the next call tries again.
func (w *writer) wipeLog(ctx context.Context) {
	l, ok := w.link.(*sqliteLink)
	if !ok || w.wiped || w.db.Problem() != "" {
		return
	}
	var busy, frames, moved int
	_, err := l.conn.ExecContext(ctx, "PRAGMA busy_timeout = 0")
	if err == nil {
		err = l.conn.QueryRowContext(ctx, "PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &frames, &moved)
	}
	_, resetErr := l.conn.ExecContext(ctx, "PRAGMA "+busyTimeout)
	if w.wiped = err == nil && resetErr == nil && busy == 0; !w.wiped {
		w.db.log.Debug("write-ahead log not emptied yet", "error", errors.Join(err, resetErr))
	}
}
