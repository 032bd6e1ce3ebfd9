// Package python writes values as Python's programs print them: as literals, on one
// line (repr) or laid out (pprint), and as its modules json and yaml write them. Scripts
// that were written for Func read such texts, and write the latter two.
//
// Values are those of package xmlrpc, and Tuple:
//
//	in Go                                in Python
//	nil, bool, float64, string           None, bool, float, str
//	int, int64, xmlrpc.Long              int
//	[]byte                               bytes
//	xmlrpc.DateTime                      str
//	[]any, Tuple                         list, tuple
//	map[string]any                       dict, in the order of its keys
//
// Any other value is written as the text that package fmt makes of it.
package python

import (
	"fmt"

	"dominion/internal/func/xmlrpc"
)

// Tuple is a list that Python writes with round brackets.
type Tuple []any

// simple brings a value into one of a few types: nil, bool, int64, float64, string,
// []byte, []any, Tuple or map[string]any.
func simple(v any) any {
	switch v := v.(type) {
	case int:
		return int64(v)
	case xmlrpc.Long:
		return int64(v)
	case xmlrpc.DateTime:
		return string(v)
	case nil, bool, int64, float64, string, []byte, []any, Tuple, map[string]any:
		return v
	}
	return fmt.Sprint(v)
}
