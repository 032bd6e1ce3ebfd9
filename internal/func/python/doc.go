// Package python formats values as Python prints them: as literals on one line (repr) or laid out
// (pprint), and as its json and yaml modules write them. Scripts for Func read all of these formats, and
// write the last two.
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
// Any other value is written as the string that fmt.Sprint returns.
package python

import (
	"fmt"

	"dominion/internal/func/xmlrpc"
)

// Tuple is a list that Python writes with round brackets.
type Tuple []any

// simple normalises a value to nil, bool, int64, float64, string, []byte, []any, Tuple or map[string]any.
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
