package mcpserver

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/assistant"
)

func (a *app) mcpCmd() *cobra.Command {
	var key string
	cmd := &cobra.Command{
		Use: "mcp", Short: "Let an AI assistant read the fleet and propose changes",
		SuggestFor: []string{"assistant", "ai", "llm"},
		Long: `Mcp is a server of the Model Context Protocol (MCP), on standard input and
output. An AI assistant starts it, and gets six tools: machines, methods,
history, read, propose and job. What the assistant proposes runs only after a
person has approved it with "dominion approve" or in the console. Without a
roster, the assistant can only read.

The assistant needs a login of its own; "dominion mcp setup" prints the steps.
The server refuses to run with root's local socket, or with a login that has
administrative rights, can approve requests, or can make unapproved changes.

An assistant that also has a shell can use every key of its account. Run it in
a different account from the approvers, or keep their keys on FIDO2 tokens.`,
		Example: `  # Print the lines for the policy, the roster and the assistant's configuration
  dominion mcp setup assistant
  # See what the assistant may do
  dominion mcp check --context assistant
  # Serve; the assistant's program runs this
  dominion mcp --context assistant`,
		Args: cli.Args(0, 0, "flags only, or the subcommand setup or check"),
	}
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error { return a.serve(ctx, key) })
	addKeyFlag(cmd, &key)
	cmd.AddCommand(a.setupCmd(), a.checkCmd())
	return cmd
}

func (a *app) serve(ctx context.Context, key string) error {
	const startLimit = 5 * time.Second // Clients give up on a server that does not answer soon.
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if key, err = a.chooseKey(conn, key); err != nil {
		return err
	}

	starting, stop := context.WithTimeout(ctx, startLimit)
	defer stop()
	access, err := inspectLogin(starting, conn, key)
	_, isUnsafe := errors.AsType[assistant.UnsafeError](err)
	switch {
	case err == nil:
		for _, warning := range access.Warnings {
			a.Note("dominion mcp: warning: %s", warning)
		}
	case !isUnsafe && (starting.Err() != nil || call.CodeOf(err) == call.Unavailable):
		a.Note("dominion mcp: no response from the overlord at %s (%v); each tool call will try again",
			conn.Where(), err)
	default:
		return err
	}
	if a.InTerm {
		a.Note("dominion mcp: waiting for an assistant's messages on standard input; press Ctrl-C to stop")
	}

	server := &assistant.Server{
		Version: a.Program.Version,
		Dial:    func(ctx context.Context) (*client.Conn, error) { return client.Dial(ctx, a.Endpoint()) },
	}
	return server.Run(ctx, a.Stdin, a.OutFile)
}
