package apipb

import (
	"net/netip"
	"time"
)

// Millis returns a time as the fields "…_ms" hold it: Unix milliseconds, and 0 for the zero time.
func Millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// Address returns an address as messages hold it; empty for the zero address.
func Address(a netip.Addr) string {
	if !a.IsValid() {
		return ""
	}
	return a.String()
}
