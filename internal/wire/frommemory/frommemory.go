// Package frommemory lets a command that stops something look it up while the overlord's store hangs.
package frommemory

import "context"

// Header asks Jobs and Minions for only what a stop needs, which the overlord has in memory.
const Header = "Dominion-From-Memory"

type key struct{}

// With returns a context whose requests get Header.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// IsWanted reports whether a context comes from With.
func IsWanted(ctx context.Context) bool { return ctx.Value(key{}) != nil }
