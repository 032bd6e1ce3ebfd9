package callargs

import (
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
