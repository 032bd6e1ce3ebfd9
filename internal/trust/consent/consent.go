// Package consent remembers what an operator has agreed to on this computer, so that an overlord cannot put something
// else in its place. Its files are beside the logins, where they outlast a logout and older programs ignore them.
package consent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"dominion/call"
	"dominion/internal/trust/pki"
)

type withheldKey struct{}

// WithholdSignature returns a context in which nothing gets a personal signature. It is for work that believes the
// overlord because no roster is known. Otherwise an overlord could hide its roster until that work is ready to be
// signed.
func WithholdSignature(ctx context.Context) context.Context {
	return context.WithValue(ctx, withheldKey{}, true)
}

// CheckSignature refuses a personal signature after WithholdSignature.
func CheckSignature(ctx context.Context) error {
	if ctx.Value(withheldKey{}) == nil {
		return nil
	}
	return call.Errorf(call.Unavailable, "the roster arrived from the overlord after this command had started, so "+
		"nothing was signed; run the command again")
}

// readJSON reports false if the file does not exist.
func readJSON(dir, file string, value any) (found bool, _ error) {
	d, err := pki.OpenDir(dir)
	if err != nil {
		return false, err
	}
	defer d.Close() // It is only read.

	text, err := d.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, value)
	}
	if err != nil {
		return false, fmt.Errorf("read %s: %w", filepath.Join(dir, file), err)
	}
	return true, nil
}

func writeJSON(dir, file string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	d, err := pki.OpenDir(dir)
	if err != nil {
		return err
	}
	defer d.Close() // WriteFile has synced.

	return d.WriteFile(file, append(text, '\n'))
}
