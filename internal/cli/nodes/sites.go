package nodes

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/target"
)

// nodeAction is the body of a command about nodes.
type nodeAction = func(ctx context.Context, conn *client.Conn, words []string) error

// describeNodeCommand returns the check for a command whose first word, if there is one, names nodes.
func describeNodeCommand(cmd *cobra.Command, words []string) cli.SiteCheck {
	c := cli.SiteCheck{Command: cmd, Subject: "the node", ForNodes: true, Words: cli.ReplaceWord(words, 0)}
	if len(words) > 0 {
		c.Target = words[0]
	}
	c.MayBeEmpty = cmd.Name() == "watch" // A machine becomes a node when it boots.
	return c
}

// withOwnNodes is WithConn for a command whose first word names nodes. It leaves the machines of sites to the sites.
func (a *app) withOwnNodes(act nodeAction) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, words []string) error {
		return a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			check := describeNodeCommand(cmd, words)
			return a.RunOwnPart(ctx, conn, check, func(own string) error { return act(ctx, conn, check.Words(own)) })
		})(cmd, words)
	}
}

// runVerb runs a verb of perceus, and leaves the machines of sites to the sites. words follow the verb.
func (p *perceus) runVerb(ctx context.Context, cmd *cobra.Command, v perceusVerb, words []string) error {
	if cmd.Name() != "node" && cmd.Name() != "group" {
		return v.run(ctx, words)
	}
	if err := p.connect(ctx); err != nil {
		return v.run(ctx, words) // It reports wrong words before it reports that.
	}

	from, to := 0, 0
	if cmd.Name() == "node" && !p.nodeID {
		from, to = findNodeWords(v.name, words)
	}
	check := describeNodeCommand(cmd, nil)
	check.Target = strings.Join(words[from:to], ",")
	check.Words = func(expr string) []string {
		names := words[from:to]
		if expr != check.Target {
			names, _ = target.Unfold(expr) // Any other target consists of folded names.
		}
		return slices.Concat([]string{v.name}, words[:from], names, words[to:])
	}
	return p.a.RunOwnPart(ctx, p.conn, check, func(own string) error { return v.run(ctx, check.Words(own)[1:]) })
}

// findNodeWords returns the range of the words after a verb of perceus node that name nodes.
func findNodeWords(verb string, words []string) (from, to int) {
	to = len(words)
	switch {
	case verb == "replace":
		to = min(to, 1)
	case verb == "add", verb == "set" && to > 0 && strings.Contains(words[0], "="):
		from = 1
	case verb == "set":
		from = 2
	}
	return min(from, to), to
}
