package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/work/mistake"
	"dominion/module"
	"dominion/target"
)

const defaultMethod = "command.shell"

// notes is the order.Face of a page. The form has the guard's number before anything is sent.
type notes []string

func (n *notes) Tell(format string, args ...any) {
	if len(*n) < maxRecents {
		*n = append(*n, ui.Shorten(fmt.Sprintf(format, args...), 1500))
	}
}

func (*notes) Confirm(context.Context, client.Guarded) (int, error) {
	return 0, call.Errorf(call.Unconfirmed, "the number of machines was not confirmed; nothing was sent")
}

func (*notes) ShowStep(string) {}

func (*notes) BeginUpload(*client.SendOptions) {}

// draft is an order's form, and what the order would do now.
type draft struct {
	Form    url.Values
	Methods []module.Schema
	Schema  module.Schema
	Fields  []formField
	// Usual and Rare divide the fields. The rare ones are folded away.
	Usual, Rare []formField
	Earlier     notes // These notes are about the job that is repeated.

	Problem        string // It says why the order cannot be sent.
	Notes          notes
	Denials        notes // Denials say where the policy or the roster denies the order, and why.
	IsRefused      bool  // IsRefused reports whether a denial keeps the order from all machines.
	Mistakes       notes
	NeedsForce     bool // NeedsForce reports whether the order is refused unless the operator insists.
	Count          int
	Seen           string // Seen is the digest of the machines, with which the form says what the operator was shown.
	Names, Unknown string
	Away           string // These machines of the order are not connected.
	Stages         string
	Guarded        bool
	HasDryRun      bool
	ByMap          bool
	OnlyLooks      bool
	Command        string

	machines []string
	request  order.Request
	prepared *order.Prepared
	refusal  error  // refusal is set with NeedsForce.
	asked    string // It is the command line for the confirmation.
}

func (c *Console) showOrder(ctx context.Context, r *request) (v view, err error) {
	v = view{template: "order", title: "New order", section: "order", still: true}
	if c.opt.ReadOnly {
		return v, call.Errorf(call.Invalid, "%v", errReadOnly)
	}
	// An address brings no arguments: they would stay in the browser's history.
	form := url.Values{"target": {readPicked(r.query.Values)}, "method": {cmp.Or(r.query.Get("method"), defaultMethod)}}
	form.Set("where", r.query.Get("where"))
	var earlier notes
	if job := r.query.Get("rerun"); job != "" {
		if form, earlier, err = c.refillForm(ctx, job); err != nil {
			return v, err
		}
	}
	form.Set("draft", rand.Text())
	if kept, isKept := c.drafts.recall(r.query.Get("draft")); isKept {
		form = kept.values
		kept.tellLacking(&earlier)
	}
	d, err := c.readDraft(ctx, r, form, false)
	if err != nil {
		return v, err
	}
	d.Earlier, v.data = earlier, d
	return v, nil
}

// readDraft reads a form. A mistake in it is the draft's Problem, and no error.
func (c *Console) readDraft(ctx context.Context, r *request, form url.Values, dryRun bool) (*draft, error) {
	l, err := r.listMachines(ctx)
	if err != nil {
		return nil, err
	}
	all, err := c.conn.Catalogue(ctx, "")
	if err != nil {
		return nil, err
	}
	d, method := &draft{Form: form, Methods: all.Schemas}, form.Get("method")
	d.Methods = slices.DeleteFunc(d.Methods, func(s module.Schema) bool { return !hasForm(s.Name) })
	at := slices.IndexFunc(d.Methods, func(s module.Schema) bool { return s.Name == method })
	if method == "" {
		d.Problem = "choose a method"
		return d, nil
	}
	if at < 0 {
		d.Problem = fmt.Sprintf("unknown method %q; choose one from the list", method)
		return d, nil
	}
	d.Schema, d.HasDryRun = d.Methods[at], order.HasDryRun(d.Methods[at])
	d.OnlyLooks = d.Schema.Effect == module.Read && policy.PowerOf(method, false) == policy.Look
	versions := versionsOf(all, d.Schema)
	d.Fields = listFields(versions, form)
	d.Usual, d.Rare = divideFields(d.Fields)
	words := readArguments(d.Fields, form)
	args, argsErr := parseArguments(versions, words.exact, form)
	opt, flags, optErr := readOptions(form, dryRun)
	opt.Direct = true
	d.request = order.Request{
		Target: strings.TrimSpace(form.Get("target")), Method: method, Options: opt, DryRun: dryRun,
		Arguments: func(module.Schema) ([]byte, error) { return args, nil },
	}
	if way := form.Get("way"); way == "map" || way == "" && r.needsMap(l, d.request.Target) {
		d.request.Options.SetDelegate(true)
		d.ByMap, flags = true, append(flags, "--delegate")
	} else if r.pulse.status.GetDelegate() {
		flags = append(flags, "--delegate=false")
	}
	ctx = d.collectMistakes(ctx)
	if argsErr == nil {
		argsErr = c.checkRerun(ctx, d, args)
	}
	if err := cmp.Or(optErr, c.resolveDraft(ctx, l, d, argsErr == nil), argsErr); err != nil {
		d.Problem = ui.Shorten(describeError(err), 1500)
	}
	if !dryRun && d.prepared != nil && d.Count > 0 {
		c.forecastDenials(ctx, d)
	}
	if !dryRun && d.weighMistakes(ctx) {
		flags = append(flags, "--force")
	}
	if d.Guarded && !dryRun {
		flags = append(flags, "--yes-count", strconv.Itoa(d.Count))
	}
	head := []string{"call", d.request.Target, method}
	d.Command = ui.Shorten(c.commandLine(slices.Concat(head, words.page, flags)...), 20000)
	d.asked = c.commandLine(slices.Concat(head, words.asked, flags)...)
	return d, nil
}

// forecastDenials fills in what --dry-run says of the operator's rights. Only the overlord refuses an order.
func (c *Console) forecastDenials(ctx context.Context, d *draft) {
	check, err := d.prepared.CheckRights(ctx, c.conn)
	if err != nil {
		d.Notes.Tell("Your rights could not be checked: %s", describeError(err))
		return
	}
	d.IsRefused = check.IsRefused
	for _, v := range check.Verdicts {
		if v.Answer == roster.AnswerDenied {
			d.Denials.Tell("%s: %s", ui.Shorten(target.Readable(v.Machines), 300), v.Reason)
		}
	}
}

// hasForm reports whether a method needs neither a terminal nor a file.
func hasForm(method string) bool {
	return !slices.Contains([]string{"terminal.open", "tunnel.connect", "copy.put", "copy.get", client.MethodSteps}, method)
}

// versionsOf returns the versions of a method that machines have, the most common first.
func versionsOf(all client.Catalogue, s module.Schema) (versions []module.Schema) {
	for _, o := range all.Offered {
		if o.Schema.Name == s.Name {
			versions = append(versions, o.Schema)
		}
	}
	if len(versions) == 0 {
		return []module.Schema{s}
	}
	return versions
}

// prepareDraft checks the order and returns its machines. While its arguments are incomplete, it only does the latter.
func (c *Console) prepareDraft(ctx context.Context, d *draft, hasArguments bool) (client.Resolved, error) {
	s := order.Sender{Conn: c.conn, Face: &d.Notes}
	if !hasArguments {
		found, err := s.Resolve(ctx, &d.request)
		s.TellMissed(found, &d.request.Options)
		return found, err
	}

	p, err := s.Prepare(ctx, d.request)
	if err != nil {
		return client.Resolved{}, err
	}
	d.prepared = p
	return p.Resolved, nil
}

// resolveDraft finds the machines that the order would reach.
func (c *Console) resolveDraft(ctx context.Context, l *machineList, d *draft, hasArguments bool) error {
	if d.request.Target == "" {
		return errors.New("enter a target: a name, web*, db[1,2] or @group")
	}
	found, err := c.prepareDraft(ctx, d, hasArguments)
	if d.ByMap && call.CodeOf(err) == call.NotFound && !strings.Contains(d.request.Target, "@") {
		return fmt.Errorf("%w. Build the map on the Map page, or choose \"Only this overlord's machines\"", err)
	} else if err != nil {
		return err
	}
	d.machines = found.Names
	d.Seen = digestNames(found.Names)
	d.Count, d.Guarded = len(found.Names), found.Guards(d.Schema.Effect)
	d.Names = ui.Shorten(phrase.ReadableNames(found.Names), 2000)
	d.Unknown = ui.Shorten(phrase.ReadableNames(order.ListMissing(found)), 500)
	away := slices.DeleteFunc(slices.Clone(found.Names), func(name string) bool {
		known := l.find(name)
		return len(known) == 0 || known[0].Connected
	})
	if d.Away = ui.Shorten(phrase.ReadableNames(away), 500); d.Count == 0 {
		return errors.New("no machine would get the order")
	}
	if rules := d.request.Options.Rollout; rules.On() && rules.OrderBy == "" && rules.OnePer == "" { // Only the overlord knows the values.
		stages, err := rules.Stages(found.Names, nil)
		var sizes []string
		for _, stage := range stages {
			sizes = append(sizes, phrase.Number(len(stage.Names)))
		}
		d.Stages = phrase.Count(len(stages), "stage") + " of " + ui.Shorten(strings.Join(sizes, " + "), 80)
		return err
	}
	return nil
}

// digestNames identifies some sorted names.
func digestNames(names []string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(names, ","))))
}

// describeOtherMachines returns the error for an order whose machines are not those that the operator was shown.
func describeOtherMachines(now []string) error {
	return fmt.Errorf("the order now targets %s: %s; nothing was sent; check them, and try again",
		phrase.Count(len(now), "machine"), ui.Shorten(phrase.ReadableNames(now), 300))
}

// giveOrder answers a form with its preview. If a button asks for that, it also sends the order or its dry run.
func (c *Console) giveOrder(ctx context.Context, r *request) (out outcome, err error) {
	if c.opt.ReadOnly {
		return out, errReadOnly
	}
	if r.pulse.err != nil {
		return out, r.pulse.err
	}
	ctx = mistake.WithCollector(ctx, nil) // The preview shows the mistakes of an order.
	form := r.PostForm
	d, err := c.readDraft(ctx, r, form, false)
	if err != nil {
		return out, err
	}
	if key := form.Get("draft"); key != "" {
		c.drafts.remember(key, form, d.Fields)
	}
	out.regions = c.render("arguments", d) + c.render("preview", d) + c.render("dry-run", nil)
	switch do := form.Get("do"); {
	case do != "send" && do != "dry-run":
		return out, nil
	case d.Problem != "":
		return out, errors.New(d.Problem)
	case form.Get("seen") != d.Seen:
		return out, describeOtherMachines(d.machines)
	case do == "dry-run":
		shown, err := c.runDry(ctx, r)
		out.regions += shown
		return out, err
	case d.NeedsForce && !d.IsForced():
		return out, d.refusal
	case d.Guarded && strings.TrimSpace(form.Get("count")) != strconv.Itoa(d.Count):
		return out, fmt.Errorf("the order targets %s; type that number to confirm", phrase.Count(d.Count, "machine"))
	}
	job, err := c.sendDraft(ctx, d)
	if waiting, ok := errors.AsType[*client.WaitingError](err); ok {
		return outcome{next: "/requests/" + waiting.Digest}, nil
	} else if err != nil {
		if now, again := c.readDraft(ctx, r, form, false); again == nil { // The question may have waited for minutes.
			out.regions = c.render("preview", now)
		}
		return out, err
	}
	defer job.Close()
	if !d.request.Options.Private {
		c.sent.remember(job.ID.String(), form, d.Fields)
	}
	return outcome{next: "/jobs/" + job.ID.String()}, nil
}

// sendDraft has an order confirmed, sends it, and waits until the overlord has it. It is signed only if it still
// reaches the machines that the operator was shown.
func (c *Console) sendDraft(ctx context.Context, d *draft) (*client.Job, error) {
	if !d.OnlyLooks {
		what := fmt.Sprintf("%s (%s)", d.Schema.Name, d.Schema.Effect)
		if d.request.DryRun {
			what = "a dry run of " + d.Schema.Name
		}
		summary := fmt.Sprintf("%s on %s: %s", what, phrase.Count(d.Count, "machine"), ui.Shorten(d.Names, 300))
		changes := d.Schema.Effect != module.Read && !d.request.DryRun
		// The form of a guarded order has asked already, for the number of machines.
		q := Question{Command: d.asked, Summary: summary, IsFinal: changes && !d.Guarded}
		if err := c.confirm(ctx, q); err != nil {
			return nil, err
		}
	}
	if err := c.continueJob(ctx, d); err != nil {
		return nil, err
	}
	d.request.Options.Confirmed, d.request.Options.Approval = d.Count, client.LeaveRequest
	if d.request.DryRun {
		d.request.Options.Approval = client.AskNobody
	}
	s := order.Sender{Conn: c.conn, Face: new(notes), Reconnect: 30 * time.Second}
	p, err := s.Prepare(ctx, d.request)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(p.Names, d.machines) {
		return nil, describeOtherMachines(p.Names)
	}

	out, err := s.SendPrepared(ctx, p)
	if err != nil {
		return nil, err
	}
	if out.Job == nil || out.Job.ID.IsZero() {
		return nil, errors.New("the method or its machines have changed; nothing was sent")
	}
	if !d.request.DryRun {
		if err = order.AwaitAccepted(out.Job, func(client.Event) error { return nil }); err != nil {
			out.Job.Close()
		}
	}
	return out.Job, err
}

// runDry sends the dry run of a form, and returns the region with its answers. It asks nobody for an approval.
func (c *Console) runDry(ctx context.Context, r *request) (template.HTML, error) {
	d, err := c.readDraft(ctx, r, r.PostForm, true)
	switch {
	case err != nil:
		return "", err
	case d.Problem != "":
		return "", errors.New(d.Problem)
	case !d.HasDryRun:
		return "", fmt.Errorf("%s has no dry run", d.Schema.Name)
	}

	s := order.Sender{Conn: c.conn, Face: new(notes)}
	forecast, err := s.Preview(ctx, d.prepared)
	if err != nil {
		return "", err
	}
	if len(document.Check{Verdicts: forecast.Verdicts}.ListMachines(roster.AnswerApproval)) > 0 {
		return c.render("unsent-dry-run", forecast), nil
	}

	job, err := c.sendDraft(ctx, d)
	if err != nil {
		return "", err
	}
	groups, err := gatherGroups(job)
	if err != nil {
		return "", err
	}
	sortAnswers(groups)
	shown := groups[:min(len(groups), answersPerPage)]
	return c.render("dry-run", map[string]any{
		"Job": job.ID, "Answers": describeAnswers(job.ID, d.Schema.Name, shown, nil), "More": len(groups) - len(shown),
		"Command": d.Command,
	}), nil
}
