package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/internal/event"
	"dominion/internal/hook"
	"dominion/internal/install"
	"dominion/internal/modules/run"
	"dominion/internal/notify"
	"dominion/internal/overlord/settings"
)

// hookSettings is the prefix of the line in a hook's file that holds its settings as JSON.
const hookSettings = "\n# settings: "

// hookTime is less than the 10 s that the overlord gives all hooks of an event together.
const hookTime = 8 * time.Second

// hooks holds the commands that manage the event hooks of the overlord on this host.
type hooks struct {
	a      *App
	config string
}

func (a *App) hookCmd() *cobra.Command {
	h := &hooks{a: a}
	cmd := ParentCommand("hook", "Send events by mail or webhook", `The overlord runs the programs in /etc/dominion/hooks.d/event for each event: a
machine is away or back, or a rule has changed state. These commands write such
programs. Run them as root on each host of the overlord. No restart is needed.`,
		`  # Send events by mail
  sudo dominion hook add mail oncall@example.org --smtp mail.example.org
  # Post them to the URL in a file
  sudo dominion hook add webhook @url.txt
  # Send a test mail
  sudo dominion hook test mail`,
		h.addCmd(),
		&cobra.Command{Use: "list", Short: "List the event hooks", Example: `  # List the hooks
  sudo dominion hook list`, Args: Args(0, 0, "nothing"), RunE: h.do(h.list)},
		&cobra.Command{Use: "test NAME", Short: "Send a test event", Example: `  # Test the hook named mail
  sudo dominion hook test mail`, Args: Args(1, 1, "a hook's name"), RunE: h.do(h.test)},
		&cobra.Command{Use: "remove NAME", Short: "Remove a hook", Example: `  # Remove the hook named mail
  sudo dominion hook remove mail`, Args: Args(1, 1, "a hook's name"), RunE: h.do(h.remove)},
		&cobra.Command{Use: "send FILE", Short: "Deliver the event on standard input", Example: "  # The line in a hook's file\n  dominion hook send \"$0\"", Hidden: true, Args: Args(1, 1, "a hook's file"), RunE: a.Action(h.send)})
	cmd.PersistentFlags().StringVar(&h.config, "config", "", "the overlord's configuration `FILE` (default "+settings.DefaultConfig+")")
	return cmd
}

// do wraps f as a command's RunE and passes it the directory of the hooks.
func (h *hooks) do(f func(ctx context.Context, dir string, words []string) error) func(*cobra.Command, []string) error {
	return h.a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		if h.a.Overlord != "" || h.a.Context != "" {
			return Usagef("hooks are files on the overlord's host; run this there")
		}
		cfg, _, err := LoadConfig(h.config, settings.DefaultConfig, settings.LoadConfig)
		if err == nil {
			err = f(ctx, filepath.Join(cmp.Or(cfg.Hooks.Dir, hook.DefaultDir), "event"), words)
		}
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w; run this with sudo on the overlord's host", err)
		}
		return err
	})
}

func (h *hooks) addCmd() *cobra.Command {
	var to notify.Hook
	var name, passwordFile string
	cmd := &cobra.Command{
		Use:   "add mail ADDRESS... | webhook URL",
		Short: "Add or replace a hook",
		Long: `Mail goes through an SMTP server, with TLS if it offers that. A webhook gets a POST of
{"text": …, "event": {…}}. Write a secret URL into a file and give @FILE.`,
		Example: `  # Send mail through a server that needs a login
  sudo dominion hook add mail ops@example.org --user ops --password-file pw
  # Post to a chat
  sudo dominion hook add webhook @url.txt --name chat`,
		Args:      Args(2, -1, "mail and addresses, or webhook and a URL"),
		ValidArgs: []string{"mail", "webhook"},
		RunE: h.do(func(_ context.Context, dir string, words []string) (err error) {
			switch file, named := strings.CutPrefix(words[1], "@"); {
			case words[0] == "mail":
				host, _ := os.Hostname() // without one, Check asks for an address
				to.To, to.From = strings.Fields(strings.ReplaceAll(strings.Join(words[1:], " "), ",", " ")), cmp.Or(to.From, "dominion@"+host)
				if to.SMTP, err = addressWith(to.SMTP, "25"); err == nil && passwordFile != "" {
					to.Password, err = h.readLine(passwordFile)
				}
			case words[0] != "webhook" || len(words) > 2:
				return Usagef("give mail and addresses, or webhook and one URL")
			case named:
				to.URL, err = h.readLine(file)
			default:
				to.URL = words[1]
			}
			if err = cmp.Or(err, to.Check()); err != nil {
				return Usagef("%v", err)
			}
			return h.write(dir, cmp.Or(name, words[0]), to)
		}),
	}
	fl := cmd.Flags()
	fl.StringVar(&name, "name", "", "`NAME` of the hook (default: mail or webhook)")
	fl.StringVar(&to.SMTP, "smtp", "localhost:25", "`HOST[:PORT]` of the mail server")
	fl.StringVar(&to.From, "from", "", "sender's `ADDRESS` (default: dominion@ and this host's name)")
	fl.StringVar(&to.User, "user", "", "log in at the mail server as `USER`")
	fl.StringVar(&passwordFile, "password-file", "", "read the mail password from `FILE`; - is standard input")
	return cmd
}

func (h *hooks) readLine(file string) (string, error) {
	b, err := ReadText(h.a.Stdin, file, 4<<10)
	return strings.TrimSpace(string(b)), err
}

func (h *hooks) write(dir, name string, to notify.Hook) error {
	if event.CheckName(name) != nil {
		return Usagef("--name %q: use letters, digits, dots and hyphens", name)
	}
	file, verb := filepath.Join(dir, name), "added"
	if old, err := readHook(file); err == nil {
		verb = "replaced " + old.String() + " with"
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	program, err := ownPath()
	if err != nil {
		return err
	}
	settings, err := json.Marshal(to) //nolint:gosec // only its owner reads the file
	if err == nil {
		err = os.MkdirAll(dir, 0o755) //nolint:gosec // others read /etc/dominion
	}
	if err = cmp.Or(err, run.SafeDir(dir)); err != nil {
		return err
	}
	text := fmt.Sprintf("#!/bin/sh\nexec %s hook send \"$0\"%s%s\n", install.Quote(program), hookSettings, settings)
	draft := filepath.Join(dir, "."+name)                            // the overlord skips dot files
	if err := os.WriteFile(draft, []byte(text), 0o700); err != nil { //nolint:gosec // it is a program
		return err
	}
	if err := os.Rename(draft, file); err != nil {
		return err
	}
	return h.say(hookDoc{name, file, to.String()}, "%s %s; try it: sudo dominion hook test %s\n", verb, to, name)
}

func readHook(file string) (to notify.Hook, err error) {
	b, err := readInput(nil, file, 64<<10)
	if err != nil {
		return to, err
	}
	if _, settings, _ := bytes.Cut(b, []byte(hookSettings)); json.Unmarshal(settings, &to) != nil {
		return to, fmt.Errorf("%s is a program of your own, which this command leaves alone", file)
	}
	return to, nil
}

type hookDoc struct {
	Name string `json:"name"`
	File string `json:"file"`
	Does string `json:"does"`
}

func (h *hooks) say(doc hookDoc, format string, args ...any) error {
	if h.a.Output != OutText {
		return h.a.Document(doc)
	}
	return h.a.Text(format, args...)
}

func (h *hooks) list(_ context.Context, dir string, _ []string) error {
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var docs []hookDoc
	for _, f := range files {
		d := hookDoc{f.Name(), filepath.Join(dir, f.Name()), "a program of your own"}
		if to, err := readHook(d.File); err == nil {
			d.Does = to.String()
		} else if errors.Is(err, fs.ErrPermission) {
			return err
		}
		docs = append(docs, d)
	}
	return List(h.a, "hooks", docs, []string{"NAME", "DOES"}, func(d hookDoc) []string { return []string{d.Name, d.Does} })
}

func (h *hooks) remove(_ context.Context, dir string, words []string) error {
	file := filepath.Join(dir, filepath.Base(words[0]))
	to, err := readHook(file)
	if err == nil {
		err = os.Remove(file)
	}
	if err != nil {
		return err
	}
	return h.say(hookDoc{words[0], file, to.String()}, "removed %s\n", to)
}

func (h *hooks) test(ctx context.Context, dir string, words []string) error {
	file, now := filepath.Join(dir, filepath.Base(words[0])), time.Now()
	raw, err := json.Marshal(event.Event{Machine: "overlord", Name: "test", Text: "This is a test; nothing is wrong.", Time: now, Since: now})
	if err != nil {
		return err
	}
	to, err := deliver(ctx, file, raw)
	if err != nil {
		return err
	}
	return h.say(hookDoc{words[0], file, to.String()}, "sent a test: %s\n", to)
}

func (h *hooks) send(ctx context.Context, _ *cobra.Command, words []string) error {
	raw, err := ReadLimited(h.a.Stdin, 1<<20)
	if err == nil {
		_, err = deliver(ctx, words[0], raw)
	}
	return err
}

func deliver(ctx context.Context, file string, raw []byte) (notify.Hook, error) {
	to, err := readHook(file)
	if err != nil {
		return to, err
	}
	ctx, stop := context.WithTimeoutCause(ctx, hookTime, fmt.Errorf("no answer within %s", hookTime))
	defer stop()
	return to, to.Send(ctx, raw)
}
