package jobview

import (
	"context"
	"encoding/json"
	"strings"

	"dominion/internal/cli"
	"dominion/internal/sys/stdinput"
	"dominion/internal/work/mistake"
	"dominion/internal/work/mistake/calls"
)

// CheckInput reports standard input that is meant for a command on a machine, which does not get it as it would with
// ssh. flag is how to send it.
func CheckInput(ctx context.Context, a *cli.App, method string, args []byte, flag string) {
	var fields map[string]json.RawMessage
	if !strings.HasPrefix(method, "command.") || json.Unmarshal(args, &fields) != nil || fields["stdin"] != nil {
		return
	}

	source := stdinput.Find(a.Stdin)
	if source == stdinput.Given || source == stdinput.Shared && calls.NeedsInput(args) {
		mistake.Report(ctx, "standard input is not sent to the machines, so the command would get none; send it with "+
			flag+", or add </dev/null")
	}
}
