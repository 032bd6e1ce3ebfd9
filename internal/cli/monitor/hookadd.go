package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/machine/event"
	"dominion/internal/machine/notify"
	"dominion/internal/sys/hook"
	"dominion/internal/work/mistake"
	"dominion/target"
)

const pagerDutyURL = "https://events.pagerduty.com/v2/enqueue"

// hookFlags are the settings of a hook as they were typed.
type hookFlags struct {
	notify.Hook
	passwordFile, caFile, level string
}

func (h *hooks) addFlags(cmd *cobra.Command, f *hookFlags, smtp string) {
	cli.PreviewFlag(cmd, &h.isPreview)
	fl := cmd.Flags()
	fl.StringVar(&f.level, "level", "", "send only events of `LEVEL` or worse, and a notice when they are resolved")
	fl.StringSliceVar(&f.Groups, "group", nil, "send only events of the machines in `GROUP`; may be repeated")
	fl.Uint32Var(&f.MergeOffline, "merge-offline", 0,
		"open a single incident if more than `N` machines go offline together (default: one incident for each machine)")
	fl.StringVar(&f.SMTP, "smtp", smtp, "`HOST[:PORT]` of the mail server")
	fl.StringVar(&f.From, "from", "", "sender's `ADDRESS` (default: dominion@ and the overlord's host name)")
	fl.StringVar(&f.User, "user", "", "log in at the mail server as `USER`")
	fl.StringVar(&f.passwordFile, "password-file", "", "read the mail password from `FILE`; - is standard input")
	fl.StringVar(&f.TLS, "tls", "",
		"`KIND` of TLS for mail: starttls, implicit or none (default: what the server offers)")
	fl.StringVar(&f.EHLO, "ehlo", "", "greet the mail server with this `NAME`")
	fl.StringVar(&f.caFile, "ca-file", "", "also trust the certificates in `FILE`")
	fl.StringArrayVar(&f.Headers, "header", nil,
		"add the HTTP header `'NAME: VALUE'`, or the headers in @FILE; may be repeated")
	fl.StringVar(&f.Proxy, "proxy", "", "post through the proxy at this `URL` or in @FILE; \"none\" disables the proxy")
	fl.DurationVarP(&f.Timeout, "timeout", "t", 0,
		"time limit for each delivery attempt, a `DURATION` (default: hooks.timeout, or 30s)")
	for name, words := range map[string][]string{
		"level": event.Levels()[1:], "tls": {notify.StartTLS, notify.ImplicitTLS, notify.None},
	} {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
	h.a.CompleteFlag(cmd, "group", func(ctx context.Context, conn *client.Conn) ([]string, error) {
		return cli.GroupNames(ctx, conn, "")
	})
}

func (h *hooks) addCmd() *cobra.Command {
	var f hookFlags
	var name string
	var stored bool
	cmd := &cobra.Command{
		Use:   "add mail ADDRESS... | KIND URL | pagerduty KEY",
		Short: "Add or replace an alert destination",
		Long: `Add creates an alert destination. KIND is slack, mattermost, discord, teams,
alertmanager or webhook. Use webhook for any other receiver; it gets a POST
request with the body {"text": …, "event": {…}, "events": […]}.

To keep a secret URL, key or header off the command line, write it into a file
and pass @FILE instead.

A mail login uses PLAIN, LOGIN, SCRAM, CRAM-MD5 or NTLM, as the server offers.
Port 465 uses implicit TLS. A server on localhost gets STARTTLS only if it
requires it, and its certificate is verified only with --tls or --ca-file.

With --merge-offline, machines that go offline within 2 minutes share an
incident, under a name such as outage:3fa9c2d1:1. Neither a maintenance nor a
change of the flag resolves it. While 10 such incidents are open, each further
machine gets its own.

A destination stays when the operator who added it is removed. Every operator
can list the destinations; if the policy limits reading, that needs
overlord.alerts, or the right to read the facts of all machines.`,
		Example: `  # Send mail through a server that needs a login
  dominion alert add mail ops@example.org --user ops --password-file pw
  # Post to a chat
  dominion alert add slack @url.txt --name chat
  # Page for the critical events of one group
  dominion alert add pagerduty @key.txt --level critical --group db`,
		Args:      cli.Args(2, -1, "\"mail\" followed by addresses, or a destination kind followed by a URL"),
		ValidArgs: notify.Kinds(),
	}
	cmd.RunE = h.do(func(ctx context.Context, p *hookPlace, words []string) error {
		if err := f.takeWords(words); err != nil {
			return err
		}
		to, err := h.readFlags(f)
		if err = cmp.Or(err, to.Check()); err != nil {
			return cli.Usagef("%v", err)
		}
		if name == "" {
			reportReplacedHook(ctx, p.listed.GetDestinations(), to, words[0])
		}
		if err := mistake.Refuse(ctx); err != nil {
			return err
		}
		if name = cmp.Or(name, words[0]); event.CheckName(name) != nil {
			return cli.Usagef("--name %q is not a valid name: use letters, digits, dots and hyphens", name)
		}
		for _, flag := range []string{"smtp", "from", "user", "password-file"} {
			if to.Kind() != notify.Mail && cmd.Flags().Changed(flag) {
				h.a.Note("dominion alert add: --%s applies only to mail, and is ignored", flag)
			}
		}
		if p.dir == "" || stored || h.a.InContainer() { // A container's files do not outlast its image.
			return h.store(ctx, p, name, to, nil)
		}
		h.noteUnknownGroups(ctx, p, to)
		return h.addFile(p, name, to)
	})
	h.addFlags(cmd, &f, "localhost:25")
	cli.ForceFlag(cmd)
	fl := cmd.Flags()
	fl.StringVar(&name, "name", "", "`NAME` of the destination (default: its kind, such as mail)")
	fl.StringVar(&f.URL, "url", "", "`URL` of PagerDuty's API (default: the URL of its US region)")
	fl.BoolVar(&stored, "stored", false,
		"on the overlord's host: keep the destination in the store and not in a file, so that standby hosts have it "+
			"too")
	return cmd
}

// takeWords reads the kind and the address of hook add.
func (f *hookFlags) takeWords(words []string) error {
	kind := words[0]
	switch {
	case !slices.Contains(notify.Kinds(), kind):
		return cli.Usagef("unknown destination kind %q; choose one of %s", kind, strings.Join(notify.Kinds(), ", "))
	case kind == notify.Mail:
		if f.To = words[1:]; len(splitAddresses(f.To)) == 0 {
			return cli.Usagef("specify at least one mail address")
		}
		return nil
	case len(words) > 2 || kind != notify.PagerDuty && f.URL != "":
		return cli.Usagef("expected \"mail\" followed by addresses, or a destination kind followed by exactly one URL")
	case kind == notify.PagerDuty:
		f.Key, f.URL = words[1], cmp.Or(f.URL, pagerDutyURL)
	default:
		f.URL = words[1]
	}
	if f.SMTP, f.From, f.User, f.passwordFile = "", "", "", ""; kind != notify.Webhook {
		f.Service = kind
	}
	return nil
}

func splitAddresses(words []string) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(words, " "), ",", " "))
}

// readFlags reads the files that the flags name. The overlord gets their content, never a path.
func (h *hooks) readFlags(f hookFlags) (to notify.Hook, err error) {
	read := func(file string) string {
		if file == "" || err != nil {
			return ""
		}
		var b []byte
		b, err = cli.ReadText(h.a.Stdin, file, notify.MaxSettings)
		return strings.TrimSpace(string(b))
	}
	value := func(word string) string {
		if file, named := strings.CutPrefix(word, "@"); named {
			return read(file)
		}
		return word
	}
	to = f.Hook
	to.To, to.Headers, to.Groups = splitAddresses(f.To), nil, nil
	to.URL, to.Key, to.Proxy = value(f.URL), value(f.Key), value(f.Proxy)
	to.Password, to.CA = read(f.passwordFile), read(f.caFile)
	for _, word := range f.Headers {
		for line := range strings.Lines(value(word)) {
			if line = strings.TrimSpace(line); line != "" {
				to.Headers = append(to.Headers, line)
			}
		}
	}
	if err == nil && f.caFile != "" && (to.CA == "" || strings.Contains(to.CA, "PRIVATE KEY")) {
		err = fmt.Errorf("%s must contain certificates, and no private key", f.caFile)
	}
	if err == nil && f.SMTP != "" {
		to.SMTP, err = cli.AddressWith(f.SMTP, "25")
	}
	if err == nil && f.level != "" {
		to.Level, err = event.ParseLevel(f.level)
	}
	for _, word := range f.Groups {
		group, bad := target.GroupRef(cli.GroupName(word))
		to.Groups, err = append(to.Groups, group), cmp.Or(err, bad)
	}
	return to, err
}

// noteUnknownGroups warns and does not refuse, because a file may be written before its groups are made.
func (h *hooks) noteUnknownGroups(ctx context.Context, p *hookPlace, to notify.Hook) {
	if p.conn == nil || len(to.Groups) == 0 {
		return
	}
	known, err := cli.GroupNames(ctx, p.conn, "")
	for _, group := range to.Groups {
		if _, _, sourced := target.Source(group); err == nil && !sourced && !slices.Contains(known, group) {
			h.a.Note("dominion alert: the group %s does not exist, so the destination gets the alerts of all "+
				"machines", group)
		}
	}
}

func (h *hooks) addFile(p *hookPlace, name string, to notify.Hook) error {
	if !hook.Counts(name) {
		return cli.Usagef("--name %q: the overlord would ignore a file of that name, since it looks like a leftover "+
			"of a package manager", name)
	}
	if p.stranger {
		return errors.New("this host has no overlord that would use the destination; run dominion login first, or " +
			"run this on the overlord's host, or specify its configuration with --config")
	}
	if isStored(p.listed, name) {
		return fmt.Errorf("the overlord's store already has a destination named %s; replace it with --stored, or "+
			"choose another --name", name)
	}
	file, verb := filepath.Join(p.dir, name), "added"
	if old, _, err := notify.ReadFile(file); err == nil {
		verb = "replaced " + old.String() + " with"
	} else if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, notify.ErrDamaged) {
		return err
	}
	if err := h.saveFile(p, file, to, verb); err != nil {
		return err
	}
	if p.silent != nil {
		h.a.Note("dominion alert add: alerts will not be sent yet: %v", p.silent)
	}
	return nil
}

// store adds or changes a hook that the overlord keeps.
func (h *hooks) store(ctx context.Context, p *hookPlace, name string, to notify.Hook, only []string) error {
	if p.conn == nil {
		return fmt.Errorf("nothing was stored: %w", p.silent)
	}
	req := &apipb.SetDestinationRequest{Name: name, Settings: to.ToAPI(), Only: only}
	if h.isPreview {
		resp, err := p.conn.Previews.PreviewSetDestination(ctx, req)
		return h.a.ShowPreviewAnswer(settingOfHook(name), resp, err)
	}
	resp, err := p.conn.Alerts.SetDestination(ctx, req)
	if err != nil {
		return err
	}
	if resp.GetUnchanged() {
		return h.sayUnchanged(resp.GetDestination())
	}
	verb := "added"
	if old := resp.GetReplaced(); len(only) > 0 {
		verb = "changed"
	} else if old != "" {
		verb = "replaced " + old + " with"
	}
	h.noteDropped(resp.GetDropped())
	return h.say(resp.GetDestination(), verb, "; try it: dominion alert test "+name)
}

func (h *hooks) noteDropped(secrets []string) {
	if len(secrets) > 0 {
		h.a.Note("dominion alert set: the address has changed, so these secrets were deleted: %s",
			strings.Join(secrets, ", "))
	}
}

func (h *hooks) setCmd() *cobra.Command {
	var f hookFlags
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Change some settings of an alert destination",
		Long: `Set changes the specified settings, and keeps all others. An empty value
clears a setting.

If you change the address, the user, the kind of TLS, the CA or the proxy, the
stored secrets are deleted, so that they cannot be sent to another receiver.
Specify them again in the same command.`,
		Example: `  # Send only critical events
  dominion alert set mail --level critical
  # Send the events of all machines again
  dominion alert set chat --group ''`,
		Args: cli.Args(1, 1, "a destination's name"), ValidArgsFunction: h.completeName,
	}
	cmd.RunE = h.do(func(ctx context.Context, p *hookPlace, words []string) error {
		only := changedSettings(cmd)
		if len(only) == 0 {
			return cli.Usagef("specify a setting to change, such as --level critical")
		}
		with, err := h.readFlags(f)
		if err != nil {
			return cli.Usagef("%v", err)
		}
		if file := p.fileOf(words[0]); file != "" {
			h.noteUnknownGroups(ctx, p, with)
			return h.changeFile(p, file, with, only)
		}
		return h.store(ctx, p, words[0], with, only)
	})
	h.addFlags(cmd, &f, "")
	fl := cmd.Flags()
	fl.StringSliceVar(&f.To, "to", nil, "send mail to `ADDRESS`; may be repeated")
	fl.StringVar(&f.URL, "url", "", "post to this `URL`, or to the one in @FILE")
	fl.StringVar(&f.Key, "key", "", "PagerDuty's integration `KEY`, or @FILE")
	return cmd
}

// changedSettings returns the fields of notify.Hook.Change whose flags were given.
func changedSettings(cmd *cobra.Command) (fields []string) {
	renamed := map[string]string{
		"password-file": "password", "ca-file": "ca", "header": "headers", "group": "groups",
		"merge-offline": "merge_offline",
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		isPreviewFlag := f.Name == "dry-run" || f.Name == "diff"
		if f.Changed && !isPreviewFlag {
			fields = append(fields, cmp.Or(renamed[f.Name], f.Name))
		}
	})
	return fields
}

func (h *hooks) changeFile(p *hookPlace, file string, with notify.Hook, only []string) error {
	old, plain, err := notify.ReadFile(file)
	if err != nil {
		return err
	}
	if !plain {
		return fmt.Errorf("%s has been changed by hand; edit the file yourself, or replace it with dominion alert "+
			"add", file)
	}
	to, dropped, err := old.Change(with, only)
	if err != nil {
		return cli.Usagef("%v", err)
	}
	if err := h.saveFile(p, file, to, "changed"); err != nil || h.isPreview {
		return err
	}
	h.noteDropped(dropped)
	return nil
}
