package minion

import (
	"context"

	"dominion/internal/minion/observer"
	"dominion/module"
)

// Builtin is empty, because no agent runs on macOS. So only the modules that the command line imports
// have to build there.
var Builtin []module.Module

func listSources() observer.Sources { return observer.Sources{} }

func resolveSubject(context.Context, string) []string { return nil }
