package siterecords

import (
	"bytes"
	"encoding/json"
	"testing"

	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

func TestPartsAddUpToTheirText(t *testing.T) {
	for _, size := range []int{0, 1, partBytes, partBytes + 1, 3 * partBytes} {
		want := bytes.Repeat([]byte("x"), size)
		got, isWhole, err := appendPart([]byte("an abandoned text"), cutPart(want, 0))
		for err == nil && !isWhole {
			got, isWhole, err = appendPart(got, cutPart(want, len(got)))
		}
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%d bytes arrive as %d, %v", size, len(got), err)
		}
	}
}

func FuzzPartOfACopy(f *testing.F) {
	f.Add(0, 0, []byte(`{"version":"1","catalogue":{"above":[{"name":"top","policies":["LQ=="]}]}}`))
	f.Add(0, maxText, []byte("{"))
	f.Add(-1, 1, []byte("{}"))
	f.Fuzz(func(t *testing.T, offset, missing int, data []byte) {
		var r received
		part := session.Part{Offset: offset, Total: len(data) + missing, Data: data}
		c, err := r.addPartLocked(part, new(directory.Records), nil)
		if c == nil {
			if err == nil && len(r.text) < partBytes {
				t.Errorf("a short part of %d bytes is kept", len(r.text))
			}
			return
		}

		var back directory.Records
		if stored, err := json.Marshal(c.Records); err != nil || json.Unmarshal(stored, &back) != nil {
			t.Errorf("accepted %q, but not what it is stored as, %q: %v", data, stored, err)
		}
	})
}
