package jobview

import (
	"context"
	"encoding/json"

	"dominion/internal/cli"
	"dominion/internal/sys/stdinput"
	"dominion/internal/work/callargs"
	"dominion/internal/work/mistake"
	"dominion/internal/work/mistake/calls"
	"dominion/internal/work/printed"
)

// PipedInput sends standard input to a command, as ssh does. The zero value is ready for use.
type PipedInput struct {
	content []byte
	isRead  bool
}

// Add returns the arguments with standard input, if that was redirected to this process. Input that may belong to a
// loop stays unread. flag is how to send that too.
func (in *PipedInput) Add(ctx context.Context, a *cli.App, method string, args []byte, flag string) ([]byte, error) {
	var fields map[string]json.RawMessage
	isCommand := printed.IsCommand(method) && json.Unmarshal(args, &fields) == nil && fields != nil
	if !isCommand || fields["stdin"] != nil {
		return args, nil
	}

	switch source := stdinput.Find(a.Stdin); {
	case in.isRead:
	case source == stdinput.Given:
		content, err := cli.ReadCommandInput(a.Stdin, "-")
		if err != nil {
			return nil, cli.Usagef("standard input: %v", err)
		}
		*in = PipedInput{content: content, isRead: true}
	case wouldMissInput(source, args):
		mistake.Report(ctx, "standard input may belong to a loop or a script, so it is not sent; send it with "+flag+
			", or add </dev/null")
	}
	if !in.isRead {
		return args, nil
	}

	if len(in.content) == 0 {
		mistake.Report(ctx, "standard input is empty; check the command that makes it, or add </dev/null")
	}
	return callargs.SetField(args, "stdin", callargs.EncodeBytes(in.content)), nil
}

// wouldMissInput is the stricter, the likelier it is that the input is meant for a command.
func wouldMissInput(source stdinput.Source, args []byte) bool {
	switch source {
	case stdinput.Idle:
		return calls.NeedsInput(args)
	case stdinput.Shared:
		return calls.MayNeedInput(args)
	case stdinput.Passed:
		return calls.MayReadInput(args)
	default:
		return false
	}
}
