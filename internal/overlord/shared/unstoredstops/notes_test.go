package unstoredstops

import (
	"errors"
	"testing"

	"dominion/internal/overlord/shared/caller"
)

func FuzzDecodeNotes(f *testing.F) {
	f.Add([]byte(`[{"kind":"job.cancel","actor":"local/root","object":"job","version":3}]`))
	f.Add([]byte(`[{"kind":"x","actor":"/","period":{"since":"2030-01-01T00:00:00Z"},"refusals":{"":[{}]}},null]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		notes, err := decodeNotes(text)
		if err != nil && (notes != nil || !errors.Is(err, errDamagedStops)) {
			t.Fatalf("decodeNotes = %v, %v; want only errDamagedStops", notes, err)
		}
		for _, n := range notes {
			if caller.ParseActor(n.Actor).Actor() != n.Actor || n.Version < 0 || n.Later != nil {
				t.Fatalf("accepted %+v", n)
			}
		}
	})
}
