package store

import (
	"context"
)

// A wiper is a link that can remove the remains of deleted rows from its files. Only SQLite's is one.
type wiper interface {
	EmptyLog(ctx context.Context) (emptied bool, err error)
	TryEmptyLog(ctx context.Context) (emptied bool, err error)
	Rebuild(ctx context.Context) error
}

// wipeLog empties SQLite's write-ahead log, where the arguments of closed jobs would stay readable. It
// does not wait for readers: if one blocks it, the next call tries again.
func (w *writer) wipeLog(ctx context.Context) {
	l, ok := w.link.(wiper)
	if !ok || w.wiped || w.db.Problem() != "" {
		return
	}
	var err error
	if w.wiped, err = l.TryEmptyLog(ctx); !w.wiped {
		w.db.log.Debug("cannot empty the write-ahead log yet", "error", err)
	}
}
