// Package hosted has the conventions for a site's Func modules, which the agent runs in a Python host.
//
// Each method of such a module is an ordinary method of orders, so that policies, records and overlords of every
// version treat it like any other:
//
//   - Its name is Func's in lower case: site.rack.AddSlot is site_rack.addslot. See ModuleNames.
//   - Each parameter is a field of the type "any", and *args one of "[]any". Bytes are {"base64": "…"}, and None is
//     {"__nil__": true}, because overlords refuse null.
//   - The answer is {"func_result": VALUE}.
//   - An exception is a failure with the detail "raised TYPE: MESSAGE (at FILE:LINE)".
package hosted

import (
	"bytes"
	"strings"

	"dominion/internal/text/errtext"
	"dominion/internal/text/lazyregexp"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// Keys with a meaning in arguments and answers.
const (
	ResultKey = "func_result"
	NilKey    = "__nil__"
)

// Is reports whether a schema is that of a method of a site's Func module.
func Is(s module.Schema) bool { return len(s.Output) == 1 && s.Output[0].Name == ResultKey }

// Flatten spells a Python name as orders do.
func Flatten(name string) string {
	return strings.ToLower(strings.NewReplacer(".", "_", "-", "_").Replace(name))
}

// ModuleNames returns the name that a Func module has in orders, and the one that it has if that name is built in,
// reserved or malformed.
func ModuleNames(funcName string) (usual, other string) {
	return Flatten(funcName), "func_" + Flatten(funcName)
}

var (
	mentionsFunc = lazyregexp.New(`\b(FuncModule|func_module|func\.minion\.modules)\b`)
	classLine    = lazyregexp.New(`(?m)^[ \t]*class[ \t]+(\w+)[ \t]*\(([^)]*)\)`)
)

// MentionsFunc reports whether Python source may be a Func module. Only running it would tell for sure.
func MentionsFunc(source []byte) bool { return mentionsFunc().Match(source) }

// Classes returns the names of the classes in Python source that have a base class.
func Classes(source []byte) (names []string) {
	for _, m := range classLine().FindAllSubmatch(source, -1) {
		if base := string(bytes.TrimSpace(m[2])); base != "" && base != "object" {
			names = append(names, string(m[1]))
		}
	}
	return names
}

// Exception is what a method has raised.
type Exception struct {
	Type    string `json:"type"` // such as exceptions.ValueError
	Message string `json:"message"`
	Place   string `json:"place"` // FILE:LINE; empty: not in the site's code
}

// Detail returns the detail of the call's failure. It leaves room for the place after a long message.
func (e Exception) Detail() string {
	detail := "raised " + e.Type + ": " + truncate.Marked(e.Message, module.MaxDetail*3/4)
	if e.Place != "" {
		detail += " (at " + e.Place + ")"
	}
	return detail
}

// ParseDetail is the inverse of Exception.Detail.
func ParseDetail(detail string) (Exception, bool) {
	m := errtext.HostedException().FindStringSubmatch(detail)
	if m == nil {
		return Exception{}, false
	}
	return Exception{m[1], m[2], m[3]}, true
}
