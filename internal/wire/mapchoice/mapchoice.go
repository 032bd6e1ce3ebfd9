// Package mapchoice lets a command choose among which machines the overlord resolves a target with delegate. The
// choice travels in a context and in a header. Without one, every machine counts.
package mapchoice

import "context"

// Header is the HTTP header of a choice.
const Header = "Dominion-Map"

// The choices.
const (
	File = "file" // The map's file counts, as in Func.
	Live = "live" // Every machine of the directory counts.
)

type key struct{}

// With returns a context with a choice.
func With(ctx context.Context, choice string) context.Context {
	return context.WithValue(ctx, key{}, choice)
}

// Of returns the choice of a context, or "".
func Of(ctx context.Context) string {
	choice, _ := ctx.Value(key{}).(string)
	return choice
}
