package pki

import (
	"crypto/x509"
	"fmt"
	"time"
)

// EphemeralMark says that a machine is retired when it stays offline. Its certificates have the mark, so that an
// overlord which has lost its records in a restore still knows that. The zero value stands for a permanent machine.
type EphemeralMark struct {
	Token string        // Token is the id of the token that enrolled the machine.
	Pool  string        // Pool is the id of the first of the tokens that succeed each other.
	After time.Duration // After is how long the machine may be offline, in whole milliseconds.
	Since time.Time     // Since is when the machine enrolled, in whole milliseconds.
}

// markFormat is the subject's only organizational unit.
const markFormat = "ephemeral %s %s %d %d"

// listUnits returns the organizational units of a certificate with the mark.
func (m EphemeralMark) listUnits() []string {
	if m.After == 0 {
		return nil
	}
	return []string{fmt.Sprintf(markFormat, m.Token, m.Pool, m.After.Milliseconds(), m.Since.UnixMilli())}
}

// EphemeralMarkOf returns the mark of a verified certificate, or false if it has none.
func EphemeralMarkOf(cert *x509.Certificate) (mark EphemeralMark, ok bool) {
	units := cert.Subject.OrganizationalUnit
	if len(units) != 1 {
		return EphemeralMark{}, false
	}

	var afterMs, sinceMs int64
	if _, err := fmt.Sscanf(units[0], markFormat, &mark.Token, &mark.Pool, &afterMs, &sinceMs); err != nil {
		return EphemeralMark{}, false
	}
	mark.After, mark.Since = time.Duration(afterMs)*time.Millisecond, time.UnixMilli(sinceMs)
	if mark.After <= 0 || mark.listUnits()[0] != units[0] {
		return EphemeralMark{}, false
	}
	return mark, true
}
