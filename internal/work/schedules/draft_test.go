package schedules

import (
	"testing"

	"dominion/internal/trust/pki"
)

func FuzzDraftIsValidOrRefused(f *testing.F) {
	good, _, _ := signAs(f, pki.Operator)
	f.Add(good.Body)
	f.Add([]byte(`{"name":"x","target":"@web","every_ns":1}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		o, err := Signed{Body: body}.OpenDraft(pki.Verified{})
		if err == nil && (o.ID != "" || o.Claim.Evidence != nil || o.target.UsesGroups() || o.DescribeTimes() == "") {
			t.Errorf("OpenDraft(%q) = %+v", body, o)
		}
	})
}
