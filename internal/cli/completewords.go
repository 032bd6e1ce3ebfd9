package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/machinelist"
	"dominion/internal/machine/label"
	"dominion/module"
	"dominion/target"
)

// CompleteTarget completes the last term of a target: a name, a group, a source's group, or a member after
// "@group:".
func (a *App) CompleteTarget(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		head := word[:strings.LastIndexAny(word, ",;&!")+1]
		term := word[len(head):]
		if !strings.HasPrefix(term, "@") {
			names, err := TargetNames(ctx, conn, cmd)
			return WithPrefix(names, head, term), err
		}
		if group, pattern, colon := strings.Cut(term, ":"); colon {
			members, err := membersOf(ctx, conn, group[1:])
			return WithPrefix(members, head+group+":", pattern), err
		}
		groups, err := GroupNames(ctx, conn, "@")
		if err != nil {
			return nil, err
		}
		return WithPrefix(append(groups, sourceGroups(ctx, conn)...), head, term), nil
	})
}

// WithPrefix returns the words that begin with typed, in any case, each with head put in front.
func WithPrefix(words []string, head, typed string) []string {
	var out []string
	typed = strings.ToLower(typed)
	for _, w := range words {
		if strings.HasPrefix(strings.ToLower(w), typed) {
			out = append(out, head+w)
		}
	}
	return out
}

func membersOf(ctx context.Context, conn *client.Conn, group string) ([]string, error) {
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Name: group})
	if err != nil {
		return nil, err
	}
	var out []string
	for _, g := range resp.GetGroups() {
		names, err := GroupMembers(g)
		if err != nil {
			return nil, err
		}
		out = append(out, names...)
	}
	return out, nil
}

// sourceGroups returns the groups of external sources, or none if the answer is too slow.
func sourceGroups(ctx context.Context, conn *client.Conn) []string {
	ctx, cancel := context.WithTimeout(ctx, CompletionWait/2)
	defer cancel()
	resp, err := conn.Fleet.Groups(ctx, &apipb.GroupsRequest{Sources: true})
	if err != nil {
		return nil
	}
	var out []string
	for _, s := range resp.GetSources() {
		for _, g := range s.GetGroups() {
			out = append(out, "@"+s.GetName()+"/"+g)
		}
	}
	return out
}

// completeTargetFlags registers completions for the target flags of cmd and all its subcommands.
func (a *App) completeTargetFlags(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		a.completeTargetFlags(c)
	}
	if cmd.Flags().Lookup("where") == nil { // not LocalFlags, which is slow: this runs at every start
		return
	}
	for flag, f := range map[string]cobra.CompletionFunc{
		"exclude": func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			return a.CompleteTarget(cmd, nil, word)
		},
		"rerun": func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			return a.CompleteJob(cmd, nil, word)
		},
		"where":  a.completeWhere,
		"sample": cobra.FixedCompletions([]string{"1", "5", "1%", "10%"}, cobra.ShellCompDirectiveNoFileComp),
	} {
		if _, have := cmd.GetFlagCompletionFunc(flag); have || cmd.Flags().Lookup(flag) == nil {
			continue
		}
		if err := cmd.RegisterFlagCompletionFunc(flag, f); err != nil {
			panic(err) // a bug: the flag does not exist
		}
	}
}

// completeWhere completes the last word of a condition: facts, labels, groups, name.
func (a *App) completeWhere(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	head := strings.TrimRight(word, "abcdefghijklmnopqrstuvwxyz_.")
	words := slices.Concat(machinelist.FactPaths(), a.CompleteLabelPaths(cmd, word[len(head):]), []string{"groups", "name"})
	return WithPrefix(words, head, word[len(head):]), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// CompleteCall completes the target, the method, then the method's fields.
func (a *App) CompleteCall(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	switch len(words) {
	case 0:
		return a.CompleteTarget(cmd, nil, word)
	case 1:
		return a.CompleteModule(cmd, nil, word)
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		return arguments(ctx, conn, words[1], words[2:], word)
	})
}

// CompleteRerun completes a job's id, then the fields of its method.
func (a *App) CompleteRerun(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) == 0 {
		return a.CompleteJob(cmd, nil, word)
	}
	return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
		info, err := conn.FindJob(ctx, words[0])
		if err != nil {
			return nil, err
		}
		return arguments(ctx, conn, info.Method, words[1:], word)
	})
}

// arguments completes one argument of a method. After "name=" it offers that field's values. Otherwise it
// offers "name=" for each open field, and the values of the next positional field.
func arguments(ctx context.Context, conn *client.Conn, method string, given []string, word string) ([]string, error) {
	s, err := conn.Schema(ctx, method)
	if err != nil {
		return nil, err
	}
	if name, value, ok := strings.Cut(word, "="); ok {
		if f, declared := s.Field(name); declared {
			return WithPrefix(valuesOf(f), name+"=", value), nil
		}
	}
	var out []string
	next := true // the next positional field is still to be found
	for _, f := range openFields(s, given) {
		if next && f.Type != "map[string]string" {
			next = false
			out = append(out, WithPrefix(valuesOf(f), "", word)...)
		}
		if strings.HasPrefix(f.Name, word) {
			out = append(out, f.Name+"=\t"+f.Doc)
		}
	}
	return out, nil
}

// openFields returns the fields that the given arguments leave open, in schema order.
func openFields(s module.Schema, given []string) []module.Field {
	named := make(map[string]bool)
	positional := 0
	for _, w := range given {
		name, _, ok := strings.Cut(w, "=")
		if _, declared := s.Field(name); ok && declared {
			named[name] = true
		} else {
			positional++
		}
	}
	var out []module.Field
	for _, f := range s.Fields {
		many := strings.HasPrefix(f.Type, "[]") || f.Type == "map[string]string"
		switch {
		case named[f.Name] && !many:
		case positional > 0 && !named[f.Name] && f.Type != "map[string]string":
			if positional--; many {
				positional = 0
				out = append(out, f)
			}
		default:
			out = append(out, f)
		}
	}
	return out
}

// valuesOf returns the values of a bool or enum field.
func valuesOf(f module.Field) []string {
	if f.Type == "bool" {
		return []string{"false", "true"}
	}
	return slices.Clone(f.Enum)
}

// GroupMembers expands the folded members of a group.
func GroupMembers(g *apipb.Group) ([]string, error) {
	if g.GetMembers() == "" {
		return nil, nil
	}
	names, err := target.Expand(g.GetMembers())
	if err != nil {
		return nil, call.Errorf(call.Internal, "the members of group %q cannot be read: %v", g.GetName(), err)
	}
	return names, nil
}

// CompleteLabelPaths returns labels.KEY for each key. It asks the overlord only once the prefix is typed.
func (a *App) CompleteLabelPaths(cmd *cobra.Command, typed string) []string {
	if !strings.HasPrefix(typed, label.Prefix) {
		return []string{label.Prefix}
	}
	return a.AskLabels(cmd, func(l document.Label) string { return label.Prefix + l.Key })
}

// AskLabels returns completions for the labels that are in use, each as spell writes it.
func (a *App) AskLabels(cmd *cobra.Command, spell func(document.Label) string) []string {
	words, _ := a.Ask(cmd, func(ctx context.Context, conn *client.Conn) (words []string, err error) {
		labels, _, err := admin.ListLabels(ctx, conn, nil, false)
		for _, l := range labels {
			words = append(words, spell(l))
		}
		return slices.Compact(words), err
	})
	return words
}

// CompleteOperator completes an operator's name as the first argument.
func (a *App) CompleteOperator(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.Ask(cmd, OperatorNames)
}
