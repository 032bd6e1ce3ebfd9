package policy

import (
	"encoding/json"
	"slices"
)

// ListCalls returns all that needs a right when a method is called with known arguments. A copy that deletes also
// counts as the removal of its destination, with all that is in it.
// That call of file.remove has the copy's path and dry_run, and recursive is true.
func ListCalls(method string, args []byte) []Call {
	calls := []Call{CallOf(method, args)}
	var fields map[string]json.RawMessage // A struct would also take names in another case.
	if method != "copy.put" || json.Unmarshal(args, &fields) != nil {
		return calls // The method refuses malformed arguments.
	}
	if deletes, isGiven := fields["delete"]; !isGiven || string(deletes) == "false" {
		return calls
	}

	removal := map[string]json.RawMessage{"path": fields["path"], "recursive": json.RawMessage("true")}
	if isDry, isGiven := fields["dry_run"]; isGiven {
		removal["dry_run"] = isDry
	}
	text, _ := json.Marshal(removal) // Its values have come from JSON.
	return append(calls, Call{"file.remove", text})
}

// ListMethods returns the methods of some calls, each once.
func ListMethods(calls []Call) (methods []string) {
	for _, c := range calls {
		if !slices.Contains(methods, c.Method) {
			methods = append(methods, c.Method)
		}
	}
	return methods
}
