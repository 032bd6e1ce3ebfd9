package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/input"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/wire/mapchoice"
	"dominion/internal/work/mistake"
	"dominion/target"
)

// targetRemoval is dominion machines remove for anything but one plain name.
type targetRemoval struct {
	a        *cli.App
	cmd      *cobra.Command
	which    cli.TargetFlags
	remover  admin.Remover
	yes      bool
	yesCount int
}

// AcceptTargets lets the result of RemoveCmd for machines take a target too.
func AcceptTargets(a *cli.App, cmd *cobra.Command) *cobra.Command {
	t := &targetRemoval{a: a, cmd: cmd}
	t.which.Register(cmd)
	cli.ForceFlag(cmd)
	fl := cmd.Flags()
	fl.BoolVar(&t.remover.Offline, "offline", false, "only machines that are offline")
	fl.DurationVar(&t.remover.OfflineFor, "offline-for", 0,
		"only machines that have been offline for at least `DURATION` (default: no such limit)")
	fl.BoolVar(&t.remover.OverlordHosts, "overlord-hosts", false,
		"also remove machines that run on the overlord's host, or that connect from there")
	fl.IntVar(&t.yesCount, "yes-count", 0, "do not ask for confirmation if exactly `N` machines match")
	fl.BoolVar(&t.yes, "yes", false, "do not ask for confirmation, however many machines match")

	removeName, removeTarget := cmd.RunE, a.RawAction(t.run)
	cmd.Use, cmd.Args = "remove TARGET", cli.Args(1, 1, "one name or target")
	cmd.RunE = func(cmd *cobra.Command, words []string) error {
		if t.isPlainName(words[0]) {
			return removeName(cmd, words)
		}
		return removeTarget(cmd, words)
	}
	return cmd
}

// isPlainName reports whether the command line has one name, and no flag that could leave it out.
func (t *targetRemoval) isPlainName(word string) bool {
	_, err := input.Name(word)
	given := t.cmd.Flags().Changed
	return err == nil && !t.which.Narrow(t.cmd) && !t.remover.Offline && (!given("yes-count") || t.yesCount == 1) &&
		!slices.ContainsFunc([]string{"exclude", "offline-for", "as-of", "seed"}, given)
}

// settle checks the flags.
func (t *targetRemoval) settle() (o client.Options, err error) {
	given := t.cmd.Flags().Changed
	switch {
	case given("yes-count") && t.yesCount <= 0:
		return o, cli.Usagef("--yes-count %d: the number of machines must be at least 1", t.yesCount)
	case given("offline-for") && t.remover.OfflineFor < time.Second:
		return o, cli.Usagef("--offline-for %s: the minimum is 1s; to select all offline machines, use --offline",
			t.remover.OfflineFor)
	}

	t.remover.Offline = t.remover.Offline || given("offline-for")
	t.remover.Reason, _ = t.cmd.Flags().GetString("reason") // RemoveCmd has registered the flag.
	err = t.which.Set(t.cmd, &o)
	return o, err
}

func (t *targetRemoval) run(ctx context.Context, _ *cobra.Command, words []string) error {
	options, err := t.settle()
	if err != nil {
		return err
	}
	ctx, stop := cli.DaemonContext(ctx) // After an interruption the command still says what it has done.
	defer stop()
	conn, err := t.a.Dial(ctx)
	if err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	defer conn.Close()

	t.remover.Conn = conn
	awaitActiveHost(ctx, t.a, conn)
	plan, err := t.plan(ctx, words[0], options)
	if err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	if dry, _ := t.cmd.Flags().GetBool("dry-run"); dry || len(plan.Removed) == 0 {
		return cmp.Or(t.show(plan, dry), judgeRemoval(plan))
	}

	if err = mistake.Refuse(ctx); err == nil {
		err = t.confirm(ctx, plan)
	}
	if err != nil {
		return cli.InterruptedOr(ctx, err)
	}
	done, err := t.remover.Remove(ctx, plan)
	shown := t.show(done, false)
	t.tellRest(plan, done)
	return cmp.Or(cli.InterruptedOr(ctx, err), shown, judgeRemoval(done), exitIfUnreached(false, done.Effects))
}

// plan resolves the target, and asks the overlord which of its machines it would remove.
func (t *targetRemoval) plan(ctx context.Context, expr string, o client.Options) (*admin.Removal, error) {
	limit := o.Limit
	o.Limit = 0                       // It applies to the machines that remain.
	o.SetDelegate(!t.remover.Offline) // Only a machine's own overlord knows since when it is offline.
	c, err := t.remover.Conn.Target(expr, o)
	if err != nil {
		return nil, err
	}
	found, err := c.Resolve(mapchoice.With(ctx, mapchoice.Live))
	if undecided := order.ListUndecided(found); len(undecided) > 0 {
		return nil, cli.ExitWith(cli.ExitIncomplete, "nothing was removed, because a site did not say whether the "+
			"target includes "+phrase.ReadableNames(undecided)+"; name the machines")
	}
	below := t.matchInTree(ctx, expr, o).Without(nameset.Of(found.Names...).With(found.Unknown...))
	if call.CodeOf(err) == call.NoMatch && below.Len() > 0 { // The usual hint names --delegate.
		lines := strings.Join(t.remover.ExplainBelow(ctx, below.List()), "\n")
		return nil, cli.ExitWith(cli.ExitNoMatch, fmt.Sprintf("no machine of this overlord matches %q\n%s", expr, lines))
	}
	if err != nil {
		return nil, err
	}
	order.TellFiltered(t.tell, &o, found)
	if below.Len() > 0 && o.Sample == (client.Sample{}) {
		for _, line := range t.remover.ExplainBelow(ctx, below.List()) {
			t.tell("left out %s", line)
		}
	}

	names := found.Names
	if o.Where == "" && o.Sample == (client.Sample{}) { // A name that is only revoked may still have groups and facts.
		names = nameset.Sort(slices.Concat(names, found.Unknown))
	}
	plan, err := t.remover.Plan(ctx, names)
	if err == nil && limit > 0 && len(plan.Removed) > limit {
		return nil, call.Errorf(call.TooMany, "%s would be removed and the limit is %d; nothing was removed",
			phrase.Plural(len(plan.Removed), "machine"), limit)
	}
	return plan, err
}

// matchInTree returns the machines of a target at every level, with the undecided ones.
func (t *targetRemoval) matchInTree(ctx context.Context, expr string, o client.Options) nameset.Set {
	o.SetDelegate(true)
	c, _ := t.remover.Conn.Target(expr, o)                     // plan has parsed it.
	found, _ := c.Resolve(mapchoice.With(ctx, mapchoice.Live)) // After an error it has no machines.
	return nameset.Of(found.Names...).With(order.ListUndecided(found)...)
}

// confirm has the user type the number of machines, unless a flag has confirmed it.
func (t *targetRemoval) confirm(ctx context.Context, plan *admin.Removal) error {
	n := len(plan.Removed)
	machines := phrase.Plural(n, "machine")
	switch {
	case t.yesCount > 0 && t.yesCount != n:
		return cli.Usagef("--yes-count is %d, but %s would be removed; nothing was removed; to list them, add "+
			"--dry-run",
			t.yesCount, machines)
	case t.yesCount > 0 || t.yes:
		return nil
	case !t.a.InTerm || !t.a.ErrTerm:
		return cli.Usagef("removing %s needs confirmation: add --yes-count %d; nothing was removed", machines, n)
	}

	t.tell("this permanently removes %s: %s", machines, phrase.ReadableNames(plan.Removed))
	fmt.Fprint(t.a.Stderr, "Type the number of machines to continue: ")
	line, err := cli.ReadTerminal(ctx, int(t.a.Stdin.Fd()))
	if err != nil {
		return err
	}
	if strings.TrimSpace(line) != strconv.Itoa(n) {
		return errors.New("not confirmed; nothing was removed")
	}
	return nil
}

func (t *targetRemoval) tell(format string, args ...any) {
	t.a.Note(t.cmd.CommandPath()+": "+format, args...)
}

func (t *targetRemoval) show(m *admin.Removal, dry bool) error {
	if m.Effects.GetUnlisted() {
		t.tell("only this overlord refuses these machines for now; " +
			"the other overlords will learn of the removal when the host with the root key is reachable again")
	}
	if m.HasUnknownEffects && dry {
		t.tell("the overlord's store is not responding, so the effects of the removal cannot be listed")
	}
	if t.a.Output != cli.OutText {
		return t.a.Document(document.Removal{
			DryRun: dry, Removed: append([]string{}, m.Removed...), Remaining: append([]string{}, m.Remaining...),
			LeftOut: append([]document.Kept{}, m.LeftOut...), Failed: append([]document.Kept{}, m.Failed...),
			Effects: describeRevocation(dry, m.Effects, m.Steps),
		})
	}

	head := "removed "
	if dry {
		head = "would remove "
	}
	head += phrase.Plural(len(m.Removed), "machine")
	if len(m.Removed) > 0 {
		head += ": " + t.a.Fold(m.Removed)
	}

	table := append(revocationTable(dry, false, m.Effects), admin.DescribeStoppedSteps(m.Steps)...)
	table = slices.Concat(table, t.describeKept("left out", m.LeftOut), t.describeKept("FAILED", m.Failed))
	if len(m.Remaining) > 0 {
		table = append(table, []string{"REMAINING", t.a.Fold(m.Remaining) + ": removal not confirmed"})
	}
	return cmp.Or(t.a.Text("%s\n", head), t.a.Write([]byte(t.a.FormatAdvice(table))))
}

func (t *targetRemoval) describeKept(word string, kept []document.Kept) (rows ui.Table) {
	for i, k := range kept {
		rows = append(rows, []string{word, t.a.Fold(admin.ListKept(kept[i:i+1])) + ": " + k.Reason})
	}
	return rows
}

// tellRest prints the command for the planned machines that have failed or remain. It spells their names out, because
// a pattern no longer matches a machine that is removed only in part.
func (t *targetRemoval) tellRest(plan, done *admin.Removal) {
	leftOut := admin.ListKept(done.LeftOut)
	rest := nameset.Subtract(nameset.Subtract(plan.Removed, done.Removed), leftOut)
	if len(rest) == 0 {
		return
	}

	line := "dominion machines remove " + shellword.Quote(target.Fold(rest))
	if t.remover.OfflineFor > 0 {
		line += " --offline-for " + phrase.Duration(t.remover.OfflineFor)
	} else if t.remover.Offline {
		line += " --offline"
	}
	if t.remover.OverlordHosts {
		line += " --overlord-hosts"
	}
	if t.cmd.Flags().Changed("reason") {
		line += " --reason " + shellword.Quote(t.remover.Reason)
	}
	t.tell("%s", t.a.AddressHints("to remove the rest: "+line))
}

// judgeRemoval returns the exit status of a removal that has run to its end.
func judgeRemoval(m *admin.Removal) error {
	switch {
	case len(m.Failed) > 0:
		return cli.QuietExit(cli.ExitIncomplete)
	case len(m.Removed) == 0:
		return cli.QuietExit(cli.ExitNoMatch)
	}
	return nil
}
