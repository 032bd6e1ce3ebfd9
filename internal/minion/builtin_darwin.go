package minion

import "dominion/module"

// Builtin is empty, because no agent runs on macOS. So only the modules that the command line imports
// have to build there.
var Builtin []module.Module
