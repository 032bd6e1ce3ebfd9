package policy

import (
	"encoding/json"
	"slices"
)

// TakesGuard reports whether a method has the arguments of a guarded change.
func TakesGuard(method string) bool {
	return slices.Contains([]string{"copy.put", "file.append", "file.block", "file.replace", "file.write"}, method)
}

// rawFields are the arguments of a call. A struct would also take names in another case.
type rawFields map[string]json.RawMessage

// readFields returns nil for a method that implies no other call, and for malformed arguments, which it refuses.
func readFields(method string, args []byte) rawFields {
	if !TakesGuard(method) {
		return nil
	}
	var fields rawFields
	if json.Unmarshal(args, &fields) != nil {
		return nil
	}
	return fields
}

// ListCalls returns all that needs a right when a method is called with known arguments: the call itself, and those of
// ListGuardCalls. A copy that deletes also counts as the removal of its destination, with all that is in it.
// That call of file.remove has the copy's path and dry_run, and recursive is true.
func ListCalls(method string, args []byte) []Call {
	calls := []Call{CallOf(method, args)}
	fields := readFields(method, args)
	if deletes, isGiven := fields["delete"]; method == "copy.put" && isGiven && string(deletes) != "false" {
		calls = append(calls, fields.passDryRun("file.remove", map[string]any{"path": fields["path"], "recursive": true}))
	}
	return append(calls, ListGuardCalls(method, args)...)
}

// ListGuardCalls returns the calls that the arguments of a guarded change stand for. validate and apply are calls of
// command.run, whose argv is /bin/sh, -c and the line as it was signed. Each unit of reload and restart is a call of
// that method of the module service, with the change's dry_run. It also returns the further call of a package's file.
func ListGuardCalls(method string, args []byte) []Call {
	if TakesGuard(method) {
		return readFields(method, args).listGuardCalls()
	}
	return listFileInstallCalls(method, args)
}

func (f rawFields) listGuardCalls() (calls []Call) {
	for _, name := range []string{"validate", "apply"} {
		var line string
		if !f.decode(name, &line) {
			calls = append(calls, Call{Method: "command.run"})
		} else if line != "" {
			calls = append(calls, encodeCall("command.run", map[string]any{"argv": []string{"/bin/sh", "-c", line}}))
		}
	}

	for _, verb := range []string{"reload", "restart"} {
		var units []string
		if !f.decode(verb, &units) {
			calls = append(calls, Call{Method: "service." + verb})
		}
		for _, unit := range units {
			calls = append(calls, f.passDryRun("service."+verb, map[string]any{"name": unit}))
		}
	}
	return calls
}

// decode reports false for a value of another type. It leaves the target alone if the field is missing.
func (f rawFields) decode(name string, to any) bool {
	return f[name] == nil || json.Unmarshal(f[name], to) == nil
}

// passDryRun returns an implied call that is a dry run if the change is one.
func (f rawFields) passDryRun(method string, args map[string]any) Call {
	if isDry, isGiven := f["dry_run"]; isGiven {
		args["dry_run"] = isDry
	}
	return encodeCall(method, args)
}

func encodeCall(method string, args map[string]any) Call {
	text, _ := json.Marshal(args) // Its values have come from JSON.
	return Call{Method: method, Args: text}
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
