package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store"
	"dominion/internal/store/snapshot"
	"dominion/internal/trust/pki"
)

// CopyStore copies the store of the stopped overlord whose state directory is state. from and to are
// database URLs; an empty one means the SQLite file in that directory. See snapshot.Copy.
func CopyStore(ctx context.Context, state, from, to string, progress func(done, total int64, what string)) (snapshot.Copied, error) {
	if _, err := os.Stat(filepath.Join(state, statedir.TLSCert)); err != nil {
		return snapshot.Copied{}, fmt.Errorf("%s is not the state directory of an overlord that has run: %w", state, err)
	}
	dir, err := pki.OpenDir(state)
	if err != nil {
		return snapshot.Copied{}, err
	}
	defer dir.Close()
	if err := dir.Lock(); errors.Is(err, pki.ErrLocked) {
		return snapshot.Copied{}, fmt.Errorf("the overlord of %s is running; stop it first", state)
	} else if err != nil {
		return snapshot.Copied{}, err
	}
	name, nameErr := keyring.FirstName(dir)
	key, err := keyring.LogKeyOf(dir)
	if err := errors.Join(nameErr, err); err != nil {
		return snapshot.Copied{}, err
	}
	outside := func() ([]byte, error) { return ReadCheckpoint(dir) }
	file := filepath.Join(state, statedir.Store)
	return snapshot.Copy(ctx, cmp.Or(from, file), cmp.Or(to, file), store.Options{Overlord: name, LogKey: key, Outside: outside}, progress)
}
