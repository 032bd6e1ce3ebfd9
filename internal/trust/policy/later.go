package policy

import (
	"encoding/json"
	"path"
	"slices"
	"strings"
)

// RunsAnything is the right that a call needs in addition if it can run any program.
const RunsAnything = "command.run"

// IsNamedInFull reports whether a method can do more than the older methods of its module, so that a pattern such as
// network.* must not gain it. A pattern includes it only if it is the method's name, or also includes RunsAnything.
func IsNamedInFull(method string) bool {
	return slices.Contains([]string{"network.http", "package.hold", "package.unhold"}, strings.ToLower(method))
}

// listFileInstallCalls returns the further call of a package.install that names a file, whose scripts run as root. Its
// arguments are unknown, so no condition on a command allows it.
func listFileInstallCalls(method string, args []byte) []Call {
	if method != "package.install" {
		return nil
	}
	var fields rawFields
	if json.Unmarshal(args, &fields) != nil {
		return nil // The method refuses malformed arguments.
	}
	var names []string
	if fields.decode("names", &names) && !slices.ContainsFunc(names, path.IsAbs) {
		return nil
	}
	return []Call{{Method: RunsAnything}}
}
