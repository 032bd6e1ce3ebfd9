package place

import (
	"os"
	"time"
)

// SetTime sets the access and modification times of an open file, even if it has been renamed.
func SetTime(f *os.File, t time.Time) error { return setTime(f, t) }
