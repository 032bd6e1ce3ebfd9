package overlord

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"dominion/internal/pki"
	"dominion/internal/store"
)

// CopyStore copies the store of the overlord whose state directory is state, and who
// does not run, from one place to another: the URL of a database each, or empty for
// the file in that directory. See store.Copy.
func CopyStore(ctx context.Context, state, from, to string, progress func(done, total int64, what string)) (store.Copied, error) {
	if _, err := os.Stat(filepath.Join(state, fileTLSCert)); err != nil {
		return store.Copied{}, fmt.Errorf("%s is not the state directory of an overlord that ever ran: %w", state, err)
	}
	dir, err := pki.OpenDir(state)
	if err != nil {
		return store.Copied{}, err
	}
	defer dir.Close()
	if err := dir.Lock(); errors.Is(err, pki.ErrLocked) {
		return store.Copied{}, fmt.Errorf("the overlord of %s runs; stop it first", state)
	} else if err != nil {
		return store.Copied{}, err
	}
	o := &Overlord{dir: dir, cfg: Config{hostNamed: true}, keys: &keys{dir: dir}}
	if err := errors.Join(o.keepName(), o.keys.loadLogKey()); err != nil {
		return store.Copied{}, err
	}
	file := filepath.Join(state, fileStore)
	return store.Copy(ctx, defaulted(from, file), defaulted(to, file), store.Options{Overlord: o.cfg.Name, LogKey: o.keys.logKey, Outside: (&storage{dir: dir}).outside}, progress)
}
