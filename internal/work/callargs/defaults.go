package callargs

import (
	"encoding/json"
	"slices"
	"strings"

	"dominion/call"
)

// systemAccounts are the usual names of accounts whose services and cron jobs stop when they expire. A client cannot
// know the uid that a name has on each machine.
var systemAccounts = strings.Fields(`root adm apache backup bin daemon ftp games git halt irc list lp mail man mysql
	messagebus news nginx nobody operator postfix postgres proxy redis shutdown sshd sync sys uucp www-data`)

// HasDefault reports whether [AddDefaults] sets a field that is omitted.
func HasDefault(method, field string) bool {
	return field == "account" && (method == "user.lock" || method == "user.unlock")
}

// AddDefaults writes into the arguments of a call the defaults that a client signs. An agent's own defaults cannot
// change, because stored schedules rely on them. Arguments that cannot be read stay as they are.
func AddDefaults(method string, args []byte) ([]byte, error) {
	var fields map[string]any
	if !HasDefault(method, "account") || json.Unmarshal(args, &fields) != nil {
		return args, nil
	}
	name, hasName := fields["name"].(string)
	if !hasName || fields["account"] != nil {
		return args, nil
	}

	if slices.Contains(systemAccounts, name) || strings.HasPrefix(name, "_") || strings.HasPrefix(name, "systemd-") {
		return nil, call.Errorf(call.Invalid, "%s: %s is a system account; add account=false for only its password, "+
			"or account=true for the whole account, with its ssh keys and cron jobs", method, name)
	}
	fields["account"] = true
	return json.Marshal(fields)
}
