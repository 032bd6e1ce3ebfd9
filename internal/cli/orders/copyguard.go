package orders

import (
	"strings"

	"github.com/spf13/pflag"

	"dominion/internal/cli"
	"dominion/internal/work/callargs"
)

// registerGuard adds the flags of a guarded change.
func registerGuard(fl *pflag.FlagSet, g *callargs.Guard) {
	fl.StringVar(&g.Validate, "validate", "", "keep the new files only if this shell `COMMAND` succeeds; "+
		"%s stands for each new file")
	fl.StringSliceVar(&g.Reload, "reload", nil, "reload this `UNIT` if a file has changed; may be repeated")
	fl.StringSliceVar(&g.Restart, "restart", nil, "restart this `UNIT` if a file has changed; may be repeated")
	fl.StringVar(&g.Apply, "apply", "", "run this shell `COMMAND` if a file has changed, and again after an undo")
	fl.BoolVar(&g.MustReconnect, "must-reconnect", false,
		"undo the change unless the machine and an overlord can still connect (default: if an action changes the network)")
	cli.RefuseRepeats(fl, "validate", "apply")
}

// checkGuard refuses a flag whose value is missing. An unset variable would drop a check, and a flag without a value
// would swallow the next one, which may be --dry-run.
func checkGuard(fl *pflag.FlagSet, g callargs.Guard) error {
	for _, flag := range []struct {
		name, example string
		values        []string
	}{
		{name: "validate", example: "'nginx -t'", values: []string{g.Validate}},
		{name: "reload", example: "nginx", values: g.Reload},
		{name: "restart", example: "nginx", values: g.Restart},
		{name: "apply", example: "'netplan apply'", values: []string{g.Apply}},
	} {
		isMissing := len(flag.values) == 0
		for _, value := range flag.values {
			isMissing = isMissing || strings.TrimSpace(value) == "" || strings.HasPrefix(value, "--")
		}
		if isMissing && fl.Changed(flag.name) {
			return cli.Usagef("--%s requires a value, as in: --%[1]s %s", flag.name, flag.example)
		}
	}
	return nil
}
