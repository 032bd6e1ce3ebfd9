package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/document"
	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/text/preview"
)

// hooks holds the commands that manage the destinations of alerts.
type hooks struct {
	a         *app
	config    string
	isPreview bool
}

func (a *app) hookCmd() *cobra.Command {
	h := &hooks{a: a}
	long := `The overlord sends each event as an alert to its alert destinations: for example
when a machine goes offline or comes back, or when a rule changes state. If a
destination does not accept an alert, the overlord keeps trying for up to 24
hours.

When you run these commands as root on the overlord's host, each destination is
a file in /etc/dominion/hooks.d/event. When you run them from your own computer,
destinations are kept in the overlord's store, and you need the right
overlord.alerts. Changes take effect without a restart.`
	cmd := cli.ParentCommand("alert", "Send alerts by mail, to a chat or to a pager", long,
		`  # Send alerts by mail
  dominion alert add mail oncall@example.org --smtp mail.example.org
  # Post alerts to Slack, with the secret URL read from a file
  dominion alert add slack @url.txt
  # Let the overlord send a test mail
  dominion alert test mail`,
		h.addCmd(), h.setCmd(),
		&cobra.Command{
			Use: "list [NAME]", Aliases: []string{"show"}, Short: "List the destinations of alerts",
			Long: "List shows where alerts are sent. To list the current problems instead, run:\n" +
				"  dominion events --open",
			Example: "  # List the destinations\n  dominion alert list",
			Args:    cli.Args(0, 1, "at most one destination name"), ValidArgsFunction: h.completeName, RunE: h.do(h.list),
		},
		&cobra.Command{
			Use: "test NAME", Short: "Send a test alert from the overlord to a destination",
			Example: "  # Test the destination named mail\n  dominion alert test mail",
			Args:    cli.Args(1, 1, "a destination's name"), ValidArgsFunction: h.completeName, RunE: h.do(h.test),
		},
		h.removeCmd(),
		&cobra.Command{
			Use: "send FILE", Short: "Deliver the event on standard input", Hidden: true,
			Example: "  # The line in a hook's file\n  dominion hook send \"$0\"",
			Args:    cli.Args(1, 1, "a hook file"), RunE: a.Action(h.send),
		})
	cmd.Aliases = []string{"hook"} // The files of destinations call "dominion hook send".
	cmd.PersistentFlags().StringVar(&h.config, "config", "",
		"the overlord's configuration `FILE` (default "+settings.DefaultConfig+")")
	return cmd
}

func (h *hooks) completeName(cmd *cobra.Command, words []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(words) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	names, _ := h.a.Ask(cmd, func(ctx context.Context, conn *client.Conn) (names []string, err error) {
		listed, err := conn.Alerts.Destinations(ctx, &apipb.DestinationsRequest{})
		for _, d := range listed.GetDestinations() {
			names = append(names, d.GetName()+"\t"+d.GetDoes())
		}
		return names, err
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}

// say prints what was done to a hook.
func (h *hooks) say(d *apipb.Destination, before, after string) error {
	if h.a.Output != cli.OutText {
		return h.a.Document(document.HookOf(d))
	}
	return h.a.Text("%s %s%s\n", before, document.HookOf(d), h.a.AddressHints(after))
}

func (h *hooks) list(_ context.Context, p *hookPlace, words []string) error {
	var docs []document.Hook
	for _, d := range p.listed.GetDestinations() {
		docs = append(docs, document.HookOf(d))
	}
	if p.conn == nil {
		files, err := os.ReadDir(p.dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, f := range files {
			d, err := notify.DescribeFile(filepath.Join(p.dir, f.Name()))
			if errors.Is(err, fs.ErrPermission) {
				return err
			}
			docs = append(docs, document.HookOf(d))
		}
		h.a.Note("dominion alert list: only the destinations in files on this host are listed: %v", p.silent)
	}
	docs, err := cli.KeepNamed("alert", docs, words, func(d document.Hook) string { return d.Name })
	if err != nil {
		return err
	}
	if len(docs) == 0 && h.a.OutTerm {
		defer h.a.Note("no alert destinations are configured; to list the current problems, run: dominion events " +
			"--open")
	}
	err = cli.List(h.a.App, "hooks", docs, []string{"NAME", "DOES"}, func(d document.Hook) []string {
		return []string{d.Name, d.String()}
	})
	for _, d := range docs {
		if d.Problem != "" && h.a.Output == cli.OutText {
			h.a.Note("%s: %s", d.Name, d.Problem)
		}
	}
	return err
}

func (h *hooks) removeCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "remove NAME", Short: "Remove a destination and its undelivered alerts",
		Example: "  # Remove the destination named mail\n  dominion alert remove mail",
		Args:    cli.Args(1, 1, "a destination's name"), ValidArgsFunction: h.completeName, RunE: h.do(h.remove),
	}
	cli.PreviewFlag(cmd, &h.isPreview)
	return cmd
}

func (h *hooks) remove(ctx context.Context, p *hookPlace, words []string) error {
	if file := p.fileOf(words[0]); file != "" {
		d, err := notify.DescribeFile(file)
		if h.isPreview {
			return h.a.ShowPreview(settingOfHook(d.GetName()), preview.Compare(listFileFields(file), nil), err)
		}
		if err == nil {
			err = os.Remove(file)
		}
		if err != nil {
			return err
		}
		h.dropQueue(ctx, p, d.GetName())
		return h.say(d, "removed", "")
	}
	req := &apipb.RemoveDestinationRequest{Name: words[0]}
	if h.isPreview {
		resp, err := p.conn.Previews.PreviewRemoveDestination(ctx, req)
		return h.a.ShowPreviewAnswer(settingOfHook(req.Name), resp, err)
	}
	resp, err := p.conn.Alerts.RemoveDestination(ctx, req)
	if err != nil {
		return err
	}
	return h.say(resp.GetDestination(), "removed", "")
}

// dropQueue tells the overlord that a file is gone for good. If that fails, status names the alerts that are left.
func (h *hooks) dropQueue(ctx context.Context, p *hookPlace, name string) {
	if p.conn == nil {
		return
	}
	listed, err := p.conn.Alerts.Destinations(ctx, &apipb.DestinationsRequest{}) // The file may have hidden a stored hook, which stays.
	if err == nil && !isStored(listed, name) {
		_, _ = p.conn.Alerts.RemoveDestination(ctx, &apipb.RemoveDestinationRequest{Name: name})
	}
}

func isStored(listed *apipb.DestinationsResponse, name string) bool {
	return slices.ContainsFunc(listed.GetDestinations(), func(d *apipb.Destination) bool {
		return d.GetName() == name && d.GetSetBy() != ""
	})
}

func (h *hooks) test(ctx context.Context, p *hookPlace, words []string) error {
	if p.conn == nil {
		return h.testHere(ctx, p, filepath.Base(words[0]))
	}
	stream, err := p.conn.Alerts.TestDestination(ctx, &apipb.TestDestinationRequest{Name: words[0]})
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // The outcome of the test is known by then.
	for told := false; stream.Receive(); told = true {
		if d := stream.Msg().GetDestination(); d != nil {
			return h.say(d, "sent a test:", "")
		}
		if !told {
			h.a.Note("dominion alert test: waiting for the destination to respond")
		}
	}
	if err := stream.Err(); err != nil {
		return err
	}
	return errors.New("the overlord did not report the outcome; try again")
}

// testHere tests a file before its overlord runs, and says that this proves less.
func (h *hooks) testHere(ctx context.Context, p *hookPlace, name string) error {
	file := filepath.Join(p.dir, name)
	to, _, err := notify.ReadFile(file)
	if err == nil {
		err = p.runner.Check(eventhooks.PointEvent, name)
	}
	if err != nil {
		return err
	}
	h.a.Note("dominion alert test: sending the test from this command instead of the overlord; repeat it when the "+
		"overlord is available: %v",
		p.silent)
	if err := to.Test(ctx, p.site); err != nil {
		return err
	}
	return h.say(to.Describe(name, file), "sent a test:", "")
}

// send makes one attempt for a hook's file that runs as a program: somebody has added lines to it.
func (h *hooks) send(ctx context.Context, _ *cobra.Command, words []string) error {
	raw, err := cli.ReadLimited(h.a.Stdin, 1<<20)
	if err != nil {
		return err
	}
	to, _, err := notify.ReadFile(words[0])
	if err != nil {
		return err
	}
	var alert notify.Alert
	if err := json.Unmarshal(raw, &alert); err != nil {
		return fmt.Errorf("read the event: %w", err)
	}
	var failed []error
	for _, part := range to.Split(alert) {
		failed = append(failed, to.SendAll(ctx, notify.Site{}, part))
	}
	return errors.Join(failed...)
}
