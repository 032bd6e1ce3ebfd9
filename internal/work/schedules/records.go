package schedules

import (
	"encoding/json"
	"strings"

	"dominion/internal/text/errtext"
)

// FindName returns the name of the schedule in the statement of an audit record, or "". It verifies no signature.
func FindName(statement []byte) string {
	var signed Signed
	var doc Document
	if json.Unmarshal(statement, &signed) != nil || json.Unmarshal(signed.Body, &doc) != nil ||
		CheckName(doc.Name) != nil {
		return ""
	}
	return doc.Name
}

// DescribeManualRun returns how the comment of an order from dominion schedule run begins.
func DescribeManualRun(name string) string { return "schedule " + name + errtext.RunByHand }

// MayOverlap follows DescribeManualRun if the operator accepts that another run is under way.
const MayOverlap = errtext.WithOverlap

// ParseManualRun returns the schedule in the comment of an order from dominion schedule run, or "".
func ParseManualRun(comment string) (name string, mayOverlap bool) {
	name, _, _ = strings.Cut(strings.TrimPrefix(comment, "schedule "), ",")
	rest, isManual := strings.CutPrefix(comment, DescribeManualRun(name))
	if !isManual {
		return "", false
	}
	return name, strings.HasPrefix(rest, MayOverlap)
}
