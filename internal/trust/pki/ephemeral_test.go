package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
)

func FuzzEphemeralMark(f *testing.F) {
	for _, unit := range []string{"ephemeral 1a2b3c4d 1a2b3c4d 900000 1800000000000", "ephemeral a b 0 1", "sales"} {
		f.Add(unit)
	}
	f.Fuzz(func(t *testing.T, unit string) {
		mark, ok := EphemeralMarkOf(&x509.Certificate{Subject: pkix.Name{OrganizationalUnit: []string{unit}}})
		if ok && (mark.After <= 0 || mark.listUnits()[0] != unit) || !ok && mark != (EphemeralMark{}) {
			t.Fatalf("%q gives %+v, %t", unit, mark, ok)
		}
	})
}
