package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
)

// CompletionWait is the timeout for asking the overlord during shell completion.
const CompletionWait = 2 * time.Second

// complete registers the completions of the global flags.
func (a *App) complete(root *cobra.Command) {
	CompleteOutput(root)
	for flag, f := range map[string]cobra.CompletionFunc{
		"context": func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			dir, err := client.ContextsDir()
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			names, err := client.Contexts(dir)
			if err != nil {
				return nil, cobra.ShellCompDirectiveError
			}
			return names, cobra.ShellCompDirectiveNoFileComp
		},
	} {
		if err := root.RegisterFlagCompletionFunc(flag, f); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
}

// CompleteOutput makes --output complete to its formats.
func CompleteOutput(cmd *cobra.Command) {
	f := cobra.FixedCompletions([]string{OutText, OutJSON, OutJSONL, outCSV}, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("output", f); err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

// Ask connects to the overlord and returns the completions that f finds. An error gives none.
func (a *App) Ask(cmd *cobra.Command, f func(ctx context.Context, conn *client.Conn) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), CompletionWait)
	defer cancel()
	conn, err := client.Dial(ctx, a.Endpoint())
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	defer conn.Close()
	conn.OnNotice(func(string) {}) // A message would garble the line that is being typed.
	words, err := f(ctx, conn)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return completions(words), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// completions escapes the overlord's words, since the shell prints them. Tabs stay: they separate a word
// from its description.
func completions(words []string) []string {
	for i, w := range words {
		words[i] = string(ui.AppendEscaped(nil, []byte(w), "\t"))
	}
	return words
}

// CompleteGroup completes a group's name as the first argument.
func (a *App) CompleteGroup(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) { return GroupNames(ctx, conn, "") })
}

// GroupNames returns the overlord's group names, each with prefix in front.
func GroupNames(ctx context.Context, conn *client.Conn, prefix string) ([]string, error) {
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{})
	if err != nil {
		return nil, err
	}
	var out []string
	for _, g := range resp.GetGroups() {
		out = append(out, prefix+g.GetName())
	}
	return out, nil
}

// CompleteModule completes modules and their methods.
func (a *App) CompleteModule(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		schemas, err := conn.Modules(ctx, "")
		if err != nil {
			return nil, err
		}
		var out []string
		for _, s := range schemas {
			out = append(out, s.Name+"\t"+s.Doc)
		}
		return out, nil
	})
}

// CompleteFlag makes a flag complete to the words that f gets from the overlord.
func (a *App) CompleteFlag(cmd *cobra.Command, flag string, f func(context.Context, *client.Conn) ([]string, error)) {
	err := cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.Ask(cmd, f)
	})
	if err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

// OperatorNames returns the overlord's operators, sorted.
func OperatorNames(ctx context.Context, conn *client.Conn) ([]string, error) {
	resp, err := conn.Admin.Operators(ctx, &apipb.OperatorsRequest{})
	if err != nil {
		return nil, err
	}
	var out []string
	for _, o := range resp.GetOperators() {
		out = append(out, o.GetName())
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

const completedJobs = 50 // the newest

// CompleteJob completes the id of a recent job as the first argument.
func (a *App) CompleteJob(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		jobs, err := conn.Jobs(ctx, client.JobFilter{Limit: completedJobs})
		if err != nil {
			return nil, err
		}
		var out []string
		for i := range jobs {
			j := &jobs[i]
			progress := JobProgress(j, phrase.ForPeople)
			out = append(out, j.ID.String()+"\t"+j.Method+" on "+ShortTarget(j.Target)+", "+progress)
		}
		return out, nil
	})
}

// JobProgress returns the state with its counts: "running, 3 of 40, 1 failed".
func JobProgress(i *client.JobInfo, w phrase.Wording) string {
	c := i.Counts
	words := []string{document.DescribeJobState(i, w)}
	if document.JobState(i) == "open" && time.Now().Before(i.Starts) {
		words = append(words, "waits until "+phrase.LocalStamp(i.Starts))
	} else if i.Open() {
		words = append(words, fmt.Sprintf("%d of %d", c.Done(), c.Targeted))
	} else {
		words = append(words, fmt.Sprintf("%d %s", c.Answered, w.State("answered")))
	}
	for _, k := range []struct {
		n    int
		word string
	}{{c.Failed, "failed"}, {c.Unreachable, "unreachable"}, {c.Skipped, "skipped"}, {i.Late, "late"}} {
		if k.n > 0 {
			words = append(words, fmt.Sprintf("%d %s", k.n, w.State(k.word)))
		}
	}
	return strings.Join(words, ", ")
}
