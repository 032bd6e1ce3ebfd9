package session

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
)

func TestManyChangesOfOneKindDisplaceNoOther(t *testing.T) {
	notes := []SealedChange{{"maintenance.begin", []byte("first")}, {"huge", make([]byte, maxChangeSize)}}
	for i := range 1000 {
		note := SealedChange{"labels.set", fmt.Append(nil, i)}
		notes = append(notes, note, note)
	}

	kept := LimitChanges(notes)
	if len(kept) != 1+MaxChangesPerAction || string(kept[0].Sealed) != "first" || string(kept[1].Sealed) != "980" {
		t.Errorf("kept %s; want the maintenance and the last 20 labels", kept)
	}
}

func TestTokensDisplaceNoChangeOfAPerson(t *testing.T) {
	var notes []SealedChange
	for i := range MaxChanges {
		notes = append(notes, SealedChange{Action: fmt.Sprint("action", i), Sealed: fmt.Append(nil, i)})
	}
	for i := range 1000 {
		notes = append(notes, SealedChange{Action: ActionOfTokens, Sealed: fmt.Append(nil, "token", i)})
	}

	kept := LimitChanges(notes)
	if len(kept) != MaxChanges+MaxChangesPerAction || kept[0].Action != "action0" {
		t.Errorf("kept %s; want all changes of people, and the last 20 of tokens", kept)
	}
}

func FuzzChanges(f *testing.F) {
	f.Add([]byte(`{"keep":[{"action":"a","sealed":"AA=="},{"action":"b","sealed":"AA=="}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var args ChangesArgs
		if json.Unmarshal(b, &args) != nil {
			return
		}
		kept := LimitChanges(args.Keep)
		counted := slices.DeleteFunc(slices.Clone(kept), func(c SealedChange) bool { return c.Action == ActionOfTokens })
		isOver := len(counted) > MaxChanges || len(kept)-len(counted) > MaxChangesPerAction
		if isOver || !reflect.DeepEqual(LimitChanges(kept), kept) {
			t.Errorf("LimitChanges(%s) = %s, which is over the limits", b, kept)
		}
	})
}
