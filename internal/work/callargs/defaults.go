package callargs

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"dominion/call"
)

// LongTimeout is the timeout of commands, and of methods that move data. A shorter one would kill changes halfway, and
// without one, hung calls would use up a machine's workers.
const LongTimeout = time.Hour

// systemAccounts are the usual names of accounts whose services and cron jobs stop when they expire. A client cannot
// know the uid that a name has on each machine.
var systemAccounts = strings.Fields(`root adm apache backup bin daemon ftp games git halt irc list lp mail man mysql
	messagebus news nginx nobody operator postfix postgres proxy redis shutdown sshd sync sys uucp www-data`)

// HasDefault reports whether [AddDefaults] may set a boolean field that is omitted.
func HasDefault(method, field string) bool {
	switch field {
	case "account":
		return method == "user.lock" || method == "user.unlock"
	case "triggers":
		return method == "service.stop"
	}
	return false
}

// AddDefaults writes into the arguments of a call the defaults that a client signs. An agent's own defaults cannot
// change, because stored schedules rely on them. Arguments that cannot be read stay as they are.
func AddDefaults(method string, args []byte) ([]byte, error) {
	if ReadGuard(method, args).ChangesNetwork() {
		args = Imply(args, "must_reconnect")
	}

	switch {
	case method == MethodAppend:
		return endLine(args), nil
	case HasDefault(method, "triggers"):
		return Imply(args, "triggers"), nil
	case HasDefault(method, "account"):
		if err := checkAccount(method, args); err != nil {
			return nil, err
		}
		return Imply(args, "account"), nil
	}
	return args, nil
}

// Imply sets a field to true, unless the arguments have it.
func Imply(args []byte, field string) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(args, &fields) != nil || fields[field] != nil {
		return args
	}
	return SetField(args, field, true)
}

// SetField gives a field a value that can be encoded. Arguments that are no JSON object stay as they are.
func SetField(args []byte, field string, value any) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(args, &fields) != nil || fields == nil {
		return args
	}
	fields[field], _ = Encode(value)
	args, _ = Encode(fields) // They have come from JSON.
	return args
}

// MethodAppend is the full name of the method that appends to a file.
const MethodAppend = "file.append"

// endLine gives content that is a string a final newline. Content in base64 stays exact.
func endLine(args []byte) []byte {
	var in struct {
		Content     string
		Once, Exact bool
	}
	isText := json.Unmarshal(args, &in) == nil && in.Content != ""
	staysAsTyped := in.Once || in.Exact
	if !isText || staysAsTyped || strings.HasSuffix(in.Content, "\n") {
		return args
	}
	return SetField(args, "content", in.Content+"\n")
}

// checkAccount refuses to guess for a system account.
func checkAccount(method string, args []byte) error {
	var in struct {
		Name    string
		Account *bool
	}
	_ = json.Unmarshal(args, &in) // The method's schema refuses what cannot be read.
	isSystem := slices.Contains(systemAccounts, in.Name) || strings.HasPrefix(in.Name, "_") ||
		strings.HasPrefix(in.Name, "systemd-")
	if !isSystem || in.Account != nil {
		return nil
	}
	return call.Errorf(call.Invalid, "%s: %s is a system account; add account=false for only its password, "+
		"or account=true for the whole account, with its ssh keys and cron jobs", method, in.Name)
}
