package canonical

import (
	"testing"

	"dominion/api/fleetpb"
)

// Signed bytes have one spelling: a message that decodes the same from others is refused.
func TestOneEncoding(t *testing.T) {
	for wire, want := range map[string]bool{
		"\x08\x01":         true,
		"\x08\x81\x00":     false, // a longer varint
		"\x08\x02\x08\x01": false, // the field twice
		"\x08\x01\x78\x01": false, // an unknown field
	} {
		if err := Unmarshal([]byte(wire), new(fleetpb.RevocationList)); (err == nil) != want {
			t.Errorf("Unmarshal(%x) = %v; want accepted: %t", wire, err, want)
		}
	}
}
