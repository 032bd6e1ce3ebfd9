package callargs

import (
	"encoding/base64"
	"unicode/utf8"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/text/plainjson"
)

// Encode returns the JSON of a call's arguments. It refuses a string that is not UTF-8, because the machine would get
// another one. The error is a *call.Error with code Invalid.
func Encode(args any) ([]byte, error) {
	b, err := plainjson.Marshal(args) // It refuses a cycle.
	if err == nil {
		err = input.CheckStrings(args)
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "arguments: %v", err)
	}
	return b, nil
}

// EncodeBytes returns the value of a field of bytes: text, or base64 if b is not UTF-8 or that is clearly shorter.
func EncodeBytes(b []byte) any {
	text, err := plainjson.Marshal(string(b))
	if err == nil && utf8.Valid(b) && len(text) <= base64.StdEncoding.EncodedLen(len(b))+16 {
		return string(b)
	}
	return map[string][]byte{"base64": b}
}
