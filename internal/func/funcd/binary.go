package funcd

import (
	"encoding/base64"

	"dominion/internal/func/xmlrpc"
)

// markBinary returns a copy of an xmlrpc value whose bytes are {"base64": "…"}, even if they are valid text. toJSON
// writes those as a string, since most bytes are only a text that XML cannot carry.
func markBinary(v any) any {
	return xmlrpc.MapLeaves(v, func(leaf any) any {
		if b, isBinary := leaf.([]byte); isBinary {
			return map[string]any{"base64": base64.StdEncoding.EncodeToString(b)}
		}
		return leaf
	})
}
