//go:build !linux

package diskfree

import (
	"errors"
	"os"
)

// Reserve needs Linux.
func Reserve(string, int64) error { return errors.ErrUnsupported }

// InheritReserve does nothing, since no file has a reserve.
func InheritReserve(_, _ *os.File) error { return nil }
