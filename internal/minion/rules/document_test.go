package rules

import (
	"encoding/json"
	"testing"
)

func FuzzSignedRules(f *testing.F) {
	f.Add([]byte(`{"group":"web","serial":1,"rules":[{"name":"a","when":"memory.percent > 90","check":["rm"]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		var d Document
		if json.Unmarshal(body, &d) != nil {
			return
		}
		set, _ := d.Compile()
		for _, r := range set.rules {
			if r.check != nil || r.every < leastEvery {
				t.Fatalf("%s makes the rule %+v", body, r)
			}
		}
	})
}
