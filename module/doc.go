// Package module is the framework for a minion's methods. A method is a Go function with an input
// struct and an output struct. Their field tags define the validation of arguments, the schema that
// operators see, and the meaning of command-line words.
//
//	var Module = module.Module{Name: "service", Doc: "System services.", Methods: []module.Method{
//		module.Func("status", "Says whether a service runs.", module.Read, status, module.MethodOptions{}),
//	}}
//
//	type statusIn struct {
//		Name string `json:"name" doc:"the service" required:"true" max:"256"`
//	}
//
// # Field tags
//
//	json      the field's name: lower case, digits and underscores
//	doc       one line for people; every field must have it
//	required  "true": the call is refused without it
//	default   the value when it is left out
//	min, max  numbers and durations: the bounds; texts: bytes; lists and maps: entries
//	enum      the values allowed, separated by commas (of each element, for lists)
//	pattern   an RE2 expression that the whole text must match (each element, for lists)
//	unit      percent, bytes or seconds for a number, names for a list: operators may write 80%, 20G, 5min or a,b
//	secret    "true": the value is never shown in an error, a log or a job
//
// Default, min and max are written as a person would type them: 3, 1m30s, true.
//
// # Types
//
//	in Go                        in the schema      in JSON
//	string                       string             "text"
//	bool                         bool               true
//	*bool (input)                bool               true; nil if it is left out, and the method applies the default
//	int, int8 … uint64           int                3
//	float64                      float              2.5
//	time.Duration (input)        duration           "1m30s"
//	Bytes                        bytes              "text", or {"base64": "…"} for what is not UTF-8
//	[]string                     []string           ["a", "b"]
//	map[string]string            map[string]string  {"a": "b"}
//	struct (output)              object             {…}, described by fields
//	[]T, map[string]T (output)   []T, map[string]T  as T; for structs described by fields
//	time.Time (output)           time               RFC 3339
//
// # Schema
//
// A method's schema is a JSON object. Empty values are omitted, and readers ignore unknown keys.
//
//	name        "service.status"
//	doc         one line
//	module_doc  one line about the module
//	effect      "read", "change" or "destroy"
//	timeout     a Go duration; "0s": none
//	fields      the input, in the order of positional words
//	output      the output
//	func_name   of a method of a site's Func module: its name for Func's callers
//
// Each field is an object with the keys name, type, doc, required, default,
// min, max, enum, pattern, unit, secret, and fields for objects.
package module
