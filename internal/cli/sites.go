package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/admin"
	"dominion/internal/text/owners"
	"dominion/target"
)

// ErrUnconfirmed returns the error of a command whose change some sites have not confirmed.
func ErrUnconfirmed(sites string) error {
	return ExitWith(ExitIncomplete, client.DescribeUnconfirmed(sites))
}

func (a *App) checkConfirmed() error {
	if sites := a.unconfirmed.Swap(nil); sites != nil {
		return ErrUnconfirmed(*sites)
	}
	return nil
}

// SiteCheck describes a command that works only at the overlord where a machine is enrolled.
type SiteCheck struct {
	Command *cobra.Command // Command is required.
	Subject string         // Subject is what a site keeps, such as "the node".
	Caution string         // Caution is an optional sentence that follows the lines for the sites.

	// Target is empty if the command covers all that the overlord has.
	Target   string
	ForNodes bool // ForNodes reports whether Target means nodes.
	// MayBeEmpty reports whether the command is of use with a pattern that matches nothing at this overlord.
	MayBeEmpty bool

	// Words returns the command's arguments with another target. They may include flags, which replace those given.
	Words func(target string) []string
}

// ReplaceWord returns SiteCheck.Words for arguments that have the target at an index, if they are that long.
func ReplaceWord(words []string, at int) func(string) []string {
	return func(target string) []string {
		if at >= len(words) {
			return words
		}
		return slices.Concat(words[:at], []string{target}, words[at+1:])
	}
}

// RunOwnPart calls run with the part of a target that this overlord owns, and prints the lines that do the rest at
// each site. The command fails if the target names a site's machine, or has nothing else.
func (a *App) RunOwnPart(ctx context.Context, conn *client.Conn, c SiteCheck, run func(target string) error) error {
	share, err := a.FindSiteShare(ctx, conn, c)
	if err != nil {
		return err
	}
	if share.Rest == "" && len(share.Owners) > 0 && (share.IsNamed || !c.MayBeEmpty) {
		return owners.Refuse(a.describeSiteShare(c, share)...)
	}

	a.NoteSiteShare(c, share)
	needsPattern := c.MayBeEmpty && strings.ContainsAny(c.Target, "*?")
	if share.IsNamed && !needsPattern {
		c.Target = share.Rest
	}
	err = run(c.Target)
	if err == nil && (share.IsNamed || share.Undecided != "") {
		return QuietExit(ExitIncomplete)
	}
	if err != nil && c.ForNodes && share.IsUnmatched { // The directory has no node that has yet to enrol.
		a.noteSites(c, share)
	}
	return err
}

// NoteOmittedSites ends a view of this overlord's store: it names the sites whose stores the view lacks. The view is
// incomplete if its target names a site's machine.
func (a *App) NoteOmittedSites(ctx context.Context, conn *client.Conn, c SiteCheck) error {
	share, err := a.FindSiteShare(ctx, conn, c)
	a.NoteSiteShare(c, share)
	if share.IsNamed {
		return QuietExit(ExitIncomplete)
	}
	return err
}

// WithOwnStore is WithConn for a list that takes no target, and lacks the entries of sites.
func (a *App) WithOwnStore(
	list func(ctx context.Context, conn *client.Conn, words []string) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, words []string) error {
		check := SiteCheck{Command: cmd, Words: func(string) []string { return words }}
		return a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
			err := list(ctx, conn, words)
			if err != nil && len(words) == 0 { // A site may have an entry that was asked for in vain.
				return err
			}
			noteErr := a.NoteOmittedSites(ctx, conn, check)
			return cmp.Or(err, noteErr)
		})(cmd, words)
	}
}

// DescribeSearch returns the SiteCheck of a search among jobs or audit records.
func DescribeSearch(cmd *cobra.Command, search *apipb.Search) SiteCheck {
	words := func(target string) []string {
		if target == "" {
			return nil
		}
		return []string{"--machine", target}
	}
	return SiteCheck{Command: cmd, Subject: "its own history", Target: search.GetMachine(), Words: words}
}

// FindSiteShare asks which sites own the machines of a command.
func (a *App) FindSiteShare(ctx context.Context, conn *client.Conn, c SiteCheck) (admin.SiteShare, error) {
	if conn.IsKnownFlat() || IsLimited(conn) { // The refusal of a limited operator would go on the audit log.
		return admin.SiteShare{}, nil
	}
	r := &apipb.FindOwnersRequest{Target: c.Target, Exclude: c.getExclusion(), Nodes: c.ForNodes}
	return admin.FindSiteShare(ctx, conn, r)
}

func (c SiteCheck) getExclusion() string {
	if exclude := c.Command.Flags().Lookup("exclude"); exclude != nil {
		return exclude.Value.String()
	}
	return ""
}

// NoteSiteShare names what a command leaves to sites.
func (a *App) NoteSiteShare(c SiteCheck, share admin.SiteShare) {
	if c.Target == "" {
		a.noteSites(c, share)
	}
	for _, sentence := range a.describeSiteShare(c, share) {
		a.Note("%s: %s", c.Command.CommandPath(), sentence)
	}
}

func (a *App) noteSites(c SiteCheck, share admin.SiteShare) {
	if share.Sites != "" {
		a.Note("%s: left out the data that is kept at %s; run there: dominion %s", c.Command.CommandPath(),
			target.Readable(share.Sites), a.SpellAgain(c.Command, c.Words(c.Target), nil))
	}
}

func (a *App) describeSiteShare(c SiteCheck, share admin.SiteShare) []string {
	// Only a site knows which of its machines are nodes, so it gets a plain pattern as it is. It has other groups, and
	// would take the exclusion of another overlord's machine for a mistake.
	isPlain := !strings.ContainsAny(c.Target, "@!") && c.getExclusion() == ""
	keepsPattern := c.ForNodes && !share.IsNamed && isPlain
	sentences := share.Owners.Describe(c.Subject, func(machines []string) string {
		if keepsPattern {
			return a.SpellAgain(c.Command, c.Words(c.Target), nil)
		}
		return a.SpellAgain(c.Command, c.Words(target.Fold(machines)), machines)
	})
	if len(sentences) > 0 && c.Caution != "" {
		sentences = append(sentences, c.Caution)
	}
	if share.Undecided != "" {
		sentences = append(sentences, "a site is not responding, so it is unknown whether the target includes "+
			target.Readable(share.Undecided))
	}
	return sentences
}

// SpellAgain returns this command for another overlord, with other arguments and without the program's name. If the
// arguments name exactly some machines, it needs no --exclude, and --yes-count has their number.
func (a *App) SpellAgain(cmd *cobra.Command, words, machines []string) string {
	line := slices.Concat(strings.Fields(getCommandWords(cmd)), words)
	keepFlag := func(f *pflag.Flag, value string) error {
		name := "--" + f.Name
		switch {
		case f.Name == "state", f.Name == "overlord", f.Name == "context", slices.Contains(words, name):
		case f.Name == "exclude" && machines != nil:
		case f.Name == "yes-count" && machines == nil:
		case f.Name == "yes-count":
			line = append(line, name, strconv.Itoa(len(machines)))
		case f.NoOptDefVal == "":
			line = append(line, name, value)
		case value == f.NoOptDefVal:
			line = append(line, name)
		default:
			line = append(line, name+"="+value)
		}
		return nil
	}

	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetNormalizeFunc(cmd.Flags().GetNormalizeFunc())
	flags.AddFlagSet(cmd.Flags())
	_ = flags.ParseAll(a.Words, keepFlag) // The command has parsed them.
	return strings.Join(QuoteWords(line), " ")
}
