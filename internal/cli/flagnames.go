package cli

import (
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/text/phrase"
)

// TTLFlag adds --ttl, the lifetime of a token.
func TTLFlag(cmd *cobra.Command, to *time.Duration, usual time.Duration) {
	cmd.Flags().DurationVar(to, "ttl", usual, "let the token expire after `DURATION`")
	cmd.Flags().Lookup("ttl").DefValue = phrase.Duration(usual) // for the man page
}

// quietUsage also tells our --quiet from that of Perceus.
const quietUsage = "print only warnings, and the machines that failed or did not answer"

// QuietFlag adds -q, --quiet, unless cmd has it already.
func QuietFlag(cmd *cobra.Command) {
	if cmd.Flags().Lookup("quiet") == nil {
		cmd.Flags().BoolP("quiet", "q", false, quietUsage)
	}
}

// CheckQuiet reads --quiet, and refuses it beside flags that ask for output.
func (a *App) CheckQuiet(cmd *cobra.Command) error {
	on := func(name string) bool {
		f := cmd.Flags().Lookup(name)
		return f != nil && f.Value.String() == "true"
	}
	if a.Quiet = on("quiet") && cmd.Flags().Lookup("quiet").Usage == quietUsage; !a.Quiet {
		return nil
	}
	if a.Output != OutText {
		return Usagef("--quiet cannot be used with -o %s", a.Output)
	}
	for _, name := range []string{"raw", "live", "diff", "dry-run", "tty"} {
		if on(name) {
			return Usagef("--quiet cannot be used with --%s", name)
		}
	}
	return nil
}

// LifeMs validates the value of --ttl and returns it in milliseconds.
func LifeMs(d time.Duration) (uint64, error) {
	if d < time.Millisecond {
		return 0, Usagef("--ttl %s: expected a duration such as 1h", d)
	}
	return uint64(d.Milliseconds()), nil
}
