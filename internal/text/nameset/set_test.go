package nameset

import (
	"encoding/json"
	"testing"
)

func TestSetIgnoresOrderAndChangesNoList(t *testing.T) {
	given := append(make([]string, 0, 8), "web2", "web1", "web2")
	set := Of(given...)
	first, second := set.With("web3"), set.With("web4")
	if given[0] != "web2" || set.Len() != 2 || !first.Has("web3") || second.Without(first).String() != "web4" {
		t.Errorf("%q gives %s, %s and %s", given, set, first, second)
	}
}

func FuzzSetIsStoredAsFoldedText(f *testing.F) {
	for _, seed := range []string{`""`, `"web[1-3],db1"`, `"web["`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var set, again Set
		if json.Unmarshal(text, &set) != nil {
			return
		}
		stored, err := json.Marshal(set)
		if err != nil || json.Unmarshal(stored, &again) != nil || !again.Equal(set) {
			t.Errorf("%s is stored as %s, and read as %s: %v", text, stored, again, err)
		}
	})
}
