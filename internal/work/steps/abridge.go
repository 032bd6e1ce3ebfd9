package steps

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"dominion/internal/sys/closedfile"
	"dominion/internal/text/truncate"
)

// Limits of Abridge, in bytes.
const (
	alwaysWhole = 256       // An output of this size is not abridged.
	maxField    = 200       // It limits the value of a small field.
	maxFields   = 1 << 10   // It limits the small fields of one result, apart from exit and changed.
	maxOutcomes = 256 << 10 // It limits the outcomes of all steps.
)

// answerDigest is the field of an abridged output that has the digest of the whole. So two abridged outputs are equal
// only if the whole ones were.
const answerDigest = "answer_sha256"

// Abridge returns what is kept of a method's output when there is no room for it: its small fields, the outcomes of
// its steps, and its digest. It returns the output itself if that is no longer, and nil if it is not JSON.
func Abridge(output []byte) []byte {
	if len(output) <= alwaysWhole {
		return output
	}
	members := membersOf(output)
	if len(members) == 0 && !json.Valid(output) {
		return nil
	}

	kept, _ := selectSmallFields(members)
	if outcomes := abridgeOutcomes(members["steps"]); outcomes != nil {
		kept["steps"] = outcomes
	}
	if kept[answerDigest] == nil { // Otherwise the output was abridged before.
		kept[answerDigest] = encode(computeDigest(output))
	}

	abridged := closedfile.CopyMarks(encode(kept), output)
	if len(abridged) >= len(output) {
		return output
	}
	return abridged
}

// selectSmallFields also returns the names of the other fields. A list is never small.
func selectSmallFields(members map[string]json.RawMessage) (small map[string]json.RawMessage, omitted []string) {
	small = make(map[string]json.RawMessage)
	room := maxFields
	for _, name := range slices.Sorted(maps.Keys(members)) {
		value := members[name]
		size := len(name) + len(value)
		isSmall := len(value) <= maxField && value[0] != '['
		isVital := name == "exit" || name == "changed"
		if isSmall && (isVital || size <= room) {
			small[name] = value
			room -= size
		} else {
			omitted = append(omitted, name)
		}
	}
	return small, omitted
}

// abridgeOutcomes returns nil unless list has the outcomes of steps.
func abridgeOutcomes(list json.RawMessage) json.RawMessage {
	var outcomes []Outcome
	if !bytes.Contains(list, []byte(`"status"`)) || json.Unmarshal(list, &outcomes) != nil || len(outcomes) > MaxSteps {
		return nil
	}

	for i := range outcomes {
		o := &outcomes[i]
		o.Line = truncate.Marked(o.Line, maxField)
		o.Reason = truncate.Marked(o.Reason, maxField)
		if small, omitted := selectSmallFields(membersOf(o.Result)); len(omitted) > 0 {
			o.noteDigest()
			o.Result = encode(small)
			o.Cut = slices.Compact(slices.Sorted(slices.Values(append(o.Cut, omitted...))))
		}
	}
	if abridged := encode(outcomes); len(abridged) <= maxOutcomes {
		return abridged
	}
	return nil
}

// noteDigest comes before a result is shortened.
func (o *Outcome) noteDigest() {
	if len(o.Cut) == 0 {
		o.WholeSum = computeDigest(o.Result)
	}
}

func computeDigest(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }
