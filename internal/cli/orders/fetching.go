package orders

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/fetch"
	"dominion/internal/front/order"
	"dominion/internal/text/errtext"
	"dominion/internal/text/filepattern"
	"dominion/internal/text/phrase"
	"dominion/internal/work/mistake"
	"dominion/module"
)

// fetching is the state of one fetch command.
type fetching struct {
	newOrdering func() *jobview.Ordering
	from, dir   string
	exclude     []string

	idle       []string // idle has the parts of --exclude that match no machine.
	unexpanded string   // unexpanded says why the wildcards in from count as ordinary characters.
}

// run fetches the files. A path with wildcards becomes an order for the directory before them, with a pattern, so that
// a policy sees all that the order can read. A file may really have such a name. So if that order is refused, the path
// is ordered as it is written.
func (f *fetching) run(ctx context.Context) error {
	endsWithSlash := strings.HasSuffix(f.from, "/")
	f.from = path.Clean(f.from)
	dir, pattern := filepattern.SplitGlob(f.from)
	for _, exclude := range f.exclude {
		if err := filepattern.CheckStart(exclude, dir); err != nil {
			return cli.Usagef("--exclude-files %v", err)
		}
	}

	if pattern != "" {
		if _, err := filepattern.ParseGlob(pattern); err != nil {
			f.unexpanded = err.Error()
		} else if endsWithSlash && strings.ContainsAny(path.Base(pattern), "*?[") {
			f.unexpanded = "a pattern cannot match only directories; remove the trailing slash"
		} else if err := f.fetch(ctx, dir, pattern); f.unexpanded == "" {
			return err
		}
	}
	return f.fetch(ctx, f.from, "")
}

// fetch gives one order. With a pattern, it may set f.unexpanded instead of showing results.
func (f *fetching) fetch(ctx context.Context, from, pattern string) error {
	w := fetch.NewWriter(f.dir, from)
	defer w.Close()
	if err := w.Select(pattern, f.exclude); err != nil {
		return cli.Usagef("%v", err)
	}

	o := f.newOrdering()
	o.Request.Arguments = func(module.Schema) ([]byte, error) { return w.Arguments() }
	o.View.Taker, o.View.Answered = w.Take, w.Answered
	o.View.Resume = "the files are incomplete; repeat the command to resume"
	if pattern != "" {
		o.View.Discard = func(results []*client.Group) bool {
			isCancelled := func(g *client.Group) bool { return g.Code == call.Cancelled }
			if !w.HasExpanded() && !slices.ContainsFunc(results, isCancelled) {
				f.unexpanded = explainRefusal(results)
			}
			return f.unexpanded != ""
		}
	}
	meter := jobview.NewMeter()
	o.View.Bar.More = func() string {
		files, bytes := w.Received()
		return ", " + phrase.Count(files, "file") + ", " + meter.Rate(bytes)
	}

	mayBeRejected := false // An approver who has said no must not be asked again.
	err := o.Follow(ctx, func(ctx context.Context) (order.Outcome, error) {
		if err := f.prepare(ctx, o, w); err != nil {
			return order.Outcome{}, err
		}
		out, err := o.Send(ctx)
		if pattern != "" && call.CodeOf(err) == call.Denied {
			roster, _ := o.Sender.Conn.Roster(ctx) // Send has reported a roster that cannot be read.
			mayBeRejected = roster != nil && roster.Policy.HasApprovals()
		}
		return out, err
	})
	w.Close() // The last files may still fail.
	if pattern != "" && call.CodeOf(err) == call.Denied && !mayBeRejected && !w.HasExpanded() {
		f.unexpanded = "wildcards require permission to fetch the whole directory " + from
	}
	if pattern != "" && f.unexpanded != "" {
		return nil
	}
	if pattern == "" {
		f.explainMissing(o.View)
	}
	return judgeFetch(o.View, w, err)
}

// prepare checks --exclude, and reads the files that earlier fetches have brought.
func (f *fetching) prepare(ctx context.Context, o *jobview.Ordering, w *fetch.Writer) error {
	idle, err := findIdleExclusions(ctx, o)
	if err != nil {
		return err
	}
	if f.idle = append(f.idle, idle...); len(f.idle) > 0 && !mistake.IsForced(ctx) {
		w.Screen = screenExcludedFiles(f.idle)
	}

	if !w.HasLocalCopies() {
		return nil
	}
	request := o.Request
	if found, err := o.Sender.Resolve(ctx, &request); err == nil { // Send explains what is wrong with the target.
		o.View.ShowStep("checking the existing local files")
		w.ReadLocalCopies(ctx, found.Names)
	}
	return context.Cause(ctx)
}

// explainRefusal returns "" unless a machine has refused a pattern that it might accept as a name.
func explainRefusal(results []*client.Group) string {
	for _, g := range results {
		if g.Code == call.Denied {
			return fmt.Sprintf("%s refused them: %s", phrase.ReadableNames(g.Names), g.Detail)
		}
	}
	return ""
}

// explainMissing says why a path that looks like a pattern was not found.
func (f *fetching) explainMissing(v *jobview.View) {
	isMissing := func(g *client.Group) bool { return strings.Contains(g.Detail, errtext.NoSuchFile) }
	if (f.unexpanded != "" || strings.Contains(f.from, "{")) && slices.ContainsFunc(v.Folder.Groups(), isMissing) {
		v.Tell("wildcards were not expanded: %s", cmp.Or(f.unexpanded, "braces are not wildcards; use *, ? or [a-z]"))
	}
}
