//go:build !linux

package wallclock

import "time"

// suspended is known on Linux alone: elsewhere a host that was suspended seems to have
// jumped, and removes nothing for a day.
func suspended() time.Duration { return 0 }
