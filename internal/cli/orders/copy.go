package orders

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/front/order"
	"dominion/internal/modules/copy"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/internal/work/copysource"
	"dominion/internal/work/mistake"
	"dominion/module"
)

const copyLong = `Copy writes a file, or the content of a directory, to machines. PATH must be
absolute. If PATH ends with a slash, the source is placed inside that directory,
under its own name. A missing destination directory is created, but its parent
must exist. Several sources go into the directory PATH, as with cp.

Each file is uploaded to the overlord once, and the machines fetch it from
there. On a machine, the file appears under its final name only after its
SHA-256 has been verified. An interrupted copy resumes where it stopped, also
when you repeat the command.

A file is skipped if the machine already has it with the same content.
Modification times, holes in sparse files and symbolic links are preserved.

An existing file or directory keeps its mode and owner. A new one gets the
source's mode, without setuid and setgid, and belongs to the agent's user.
--mode and --owner override both rules. They do not change the destination
directory itself if it already exists. Whoever --mode lets read the files can
also enter new directories; copy warns if that opens a private one to all users.

--exclude-files takes patterns as rsync does: *.log matches a name at any depth,
/tmp matches only at the top of the source, and cache/ matches only directories.
Do not confuse it with --exclude, which leaves out machines.

Nothing is deleted unless you give --delete. That flag removes the files in the
destination that the source does not have, after everything else has been
copied. It also needs the right to call file.remove. It never deletes excluded
files, mounted file systems or Dominion's own files, and it follows no symbolic
link. It refuses an empty source, and a top directory of the system as the
destination.

On a terminal, --delete shows how much each machine would delete, and asks,
unless you give --yes or --force. In a script, give --max-delete: a machine that
would delete more then changes nothing. A script needs one of these three flags
if the destination directory has another name than the source.

--validate, --reload, --restart, --apply and --must-reconnect guard the change:
if one of them fails, the machine puts the old files back by itself, and reloads,
restarts or applies again. With %s, --validate gets each new file before that has
its name; without, it runs once all files are in place. If no file has changed,
only --validate runs. A dry run lists the actions, and runs no command.
--validate and --apply also need the right to call command.run, and --reload and
--restart need service.reload and service.restart.`

func (a *app) copyCmd() *cobra.Command {
	var (
		flags jobview.JobFlags
		how   jobview.OrderFlags
		own   copyFlags
	)
	cmd := &cobra.Command{
		Use: "copy FILE|DIR... TARGET:PATH", Aliases: []string{"cp"},
		Short: "Copy a file or a directory to machines",
		Long:  copyLong,
		Example: `  # Copy a file into a directory
  dominion copy nginx.conf '@web:/etc/nginx/'
  # See what would change
  dominion copy motd '*:/etc/motd' --dry-run
  # Check a configuration, reload, and keep the old file if either fails
  dominion copy nginx.conf '@web:/etc/nginx/' --validate 'nginx -t' \
    --reload nginx --canary 1,100%
  # Undo a firewall rule that cuts a machine off
  dominion copy nftables.conf '*:/etc/' --validate 'nft -c -f %s' \
    --reload nftables --batch 10%
  # Render a template for each machine; see docs/daily/templates.md
  dominion copy app.conf '@web:/etc/' --template --vars prod.yaml
  # Give web1 the files in certs/web1, and so on
  dominion copy certs '@web:/etc/ssl/app' --per-machine
  # Set mode and owner
  dominion copy app.env '@web:/etc/app/' --diff --mode 0640 --owner root:app
  # Copy a directory
  dominion copy site 'web[01-20]:/srv/www/site'
  # See what a deployment would delete
  dominion copy site '@web:/srv/site' --delete --exclude-files /logs --dry-run
  # Deploy a directory, and keep the machines' logs
  dominion copy site '@web:/srv/site' --delete --exclude-files /logs
  # In a script, limit what a broken build can delete
  dominion copy dist '@web:/srv/site' --delete --max-delete 50 --yes
  # Include machines below sub-overlords
  dominion copy --delegate image.qcow2 'hv*:/var/lib/images/'`,
		Args: cli.Args(2, -1, "a file or a directory, and TARGET:PATH"),
	}
	cmd.RunE = a.RawAction(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		opt, err := flags.Options(cmd)
		if err == nil {
			err = how.Set(cmd, &opt)
		}
		if err != nil {
			return err
		}
		sources, destination, err := own.splitWords(cmd, a.Words, words)
		if err != nil {
			return err
		}
		c := &copying{from: sources[0], siblings: sources[1:], have: make(map[string]copy.Progress)}
		c.Ordering = jobview.NewOrdering(a.App, cmd.CommandPath(), &how, order.Request{Method: callargs.MethodPut, Arguments: c.arguments})
		if err := own.set(cmd, c); err != nil {
			return err
		}
		changesNothing := how.DryRun || own.templates.render != ""
		if err := c.setDestination(ctx, destination, own.yes || changesNothing || mistake.IsForced(ctx)); err != nil {
			return err
		}
		opt.Stream = a.ErrTerm && a.Output == cli.OutText && !how.Async
		if opt.Stream {
			c.View.Taker, c.View.Reshape = c.progress, c.noteFailed
			opt.Timeout = cmp.Or(opt.Timeout, -1)
		}
		c.Request.Options = opt
		if own.templates.render != "" {
			return c.Follow(ctx, func(ctx context.Context) (order.Outcome, error) { return c.render(ctx, &own.templates) })
		}
		err = c.Follow(ctx, c.upload)
		if err == nil && c.unread > 0 {
			return fmt.Errorf("%s in the local source %s could not be read", phrase.Plural(c.unread, "file"), c.from)
		}
		return err
	})
	flags.Register(cmd, "give up on a machine after `DURATION` (default: no limit)")
	how.Register(cmd)
	how.Stages.Register(cmd)
	own.register(cmd)
	return cmd
}

// targetPath splits TARGET:PATH. PATH must be absolute.
func targetPath(s string) (where, to string, err error) {
	i := strings.Index(s, ":/")
	if i <= 0 {
		return "", "", cli.Usagef("%q: expected TARGET:PATH with an absolute PATH, such as web1:/etc/motd", s)
	}
	return s[:i], s[i+1:], nil
}

// copying is the state of one copy command.
type copying struct {
	*jobview.Ordering
	from     string
	siblings []string // siblings has the sources after the first.
	to       string   // to is the clean path of the destination.
	exclude  []string
	kind     copysource.Kind
	each     client.Each
	in       callargs.PutIn
	owner    bool
	// staysCutOff reports whether the operator has refused the default of must_reconnect.
	staysCutOff bool
	asks        bool // asks reports whether the operator must confirm the deletion.

	sent     *client.Sent
	unread   int // local files left out after an error
	began    time.Time
	unfailed map[string]bool          // Only these machines count for what is left to copy.
	have     map[string]copy.Progress // by machine
}

func (c *copying) arguments(module.Schema) ([]byte, error) {
	args, err := callargs.Encode(c.in)
	if c.staysCutOff {
		args = callargs.SetField(args, "must_reconnect", false)
	}
	return args, err
}

// render writes the machines' files to a local directory.
func (c *copying) render(ctx context.Context, flags *templateFlags) (order.Outcome, error) {
	return flags.renderLocally(ctx, c.Ordering, func(cl *client.Client) ([]string, error) {
		return cl.RenderEach(ctx, c.from, c.to, flags.render, c.each, client.SendOptions{Exclude: c.exclude})
	})
}

// sendFiles uploads the source, and names its manifests in the arguments.
func (c *copying) sendFiles(ctx context.Context, opt client.SendOptions) (err error) {
	if c.kind.IsOn() {
		c.sent, err = c.Sender.UploadEach(ctx, c.Request, c.from, c.each, opt)
		if err == nil {
			c.in.Manifests = c.sent.Manifests
			c.in.VarsNote = c.sent.VarsNote
		}
		return err
	}

	if c.sent, err = c.Sender.Upload(ctx, c.from, opt); err == nil {
		c.in.Manifest = c.sent.Manifest.String()
		c.in.ManifestSize = c.sent.ManifestSize
	}
	return err
}

// upload sends the files to the overlord, then orders the copy.
func (c *copying) upload(ctx context.Context) (order.Outcome, error) {
	v := c.View
	if err := c.refuseExcludedFiles(ctx); err != nil {
		return order.Outcome{}, err
	}
	r, err := c.Sender.ResolveAhead(ctx, &c.Request) // fail before the upload if no machine matches
	if err == nil && !c.Request.DryRun {
		err = mistake.Refuse(ctx)
	}
	if err != nil {
		return order.Outcome{}, err
	}
	// The upload may take hours, and the results come only after it.
	if missing := order.ListMissing(r); len(missing) > 0 && v.App.ErrTerm {
		v.Tell("no machine is named %s", phrase.ReadableNames(missing))
	}
	c.unfailed = make(map[string]bool, len(r.Names))
	for _, name := range r.Names {
		c.unfailed[name] = true
	}
	opt := c.Request.Options
	// The upload must not count against a time limit, nor outlast the command.
	overlap := !c.Async && !c.Request.DryRun && opt.Timeout <= 0 && opt.Wait <= 0 && opt.At.IsZero()
	if err := c.sendFiles(ctx, client.SendOptions{
		Owner: c.owner, Defer: overlap, Exclude: c.exclude, Siblings: c.siblings,
		Unreadable: func(err error) {
			c.unread++
			v.Tell("left out: %v", err)
		},
	}); err != nil {
		return order.Outcome{}, err
	}
	if left := c.sent.LeftOutText(); left != "" {
		v.Tell("left out, because they are neither files, directories nor links: %s", left)
	}
	if err := c.spareUnsent(); err != nil {
		return order.Outcome{}, err
	}
	if err := c.confirmDeletion(ctx, nameset.Of(r.Names...)); err != nil {
		return order.Outcome{}, err
	}
	c.began, c.Feed = time.Now(), c.sent.Finish
	speed := jobview.NewMeter()
	v.Bar.More = func() string { return ", " + c.describeProgress(speed) }
	return c.Send(ctx)
}

func (c *copying) noteFailed(g *client.Group) {
	if g.Status == call.Answered {
		return
	}
	for _, name := range g.Names {
		delete(c.unfailed, name)
	}
}

// describeProgress counts what a failed machine has received on both sides, so that the rate stays true.
func (c *copying) describeProgress(speed *jobview.Meter) string {
	var done copy.Progress
	all := copy.Progress{Have: c.sent.Bytes * int64(len(c.unfailed)), Files: c.sent.RegularFiles * len(c.unfailed)}
	for name, p := range c.have {
		done.Have, done.Files = done.Have+p.Have, done.Files+p.Files
		if !c.unfailed[name] {
			all.Have, all.Files = all.Have+p.Have, all.Files+p.Files
		}
	}
	return jobview.DescribeFiles(done.Files, all.Files, c.sent.RegularFiles) + speed.Line(done.Have, all.Have)
}

// progress records the progress that machines report.
func (c *copying) progress(o *client.Output) error {
	for line := range bytes.Lines(o.Data) {
		var p copy.Progress
		if json.Unmarshal(line, &p) == nil && p.Have >= 0 && p.Have <= c.sent.Bytes { // a line may be cut
			p.Files = min(max(p.Files, 0), c.sent.RegularFiles)
			c.have[o.Machine] = p
		}
	}
	return nil
}
