package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"dominion/client"
	"dominion/internal/front/order"
	"dominion/internal/front/ui"
	"dominion/internal/sys/hostroot"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/mapchoice"
)

// App is one run of the program: its standard streams, and the flags that every command takes.
type App struct {
	unconfirmed atomic.Pointer[string] // unconfirmed names the sites that lack a change of this command.

	Program *Program
	name    string   // the name it was called by; empty means dominion
	Words   []string // Words is the command line after that name.
	Stdin   *os.File
	Stdout  *bufio.Writer // flushed at exit; flush it to show output earlier
	OutFile *os.File      // It is the file below Stdout.
	Stderr  io.Writer
	Getenv  func(string) string

	InTerm   bool       // standard input is a terminal
	OutTerm  bool       // standard output is a terminal
	ErrTerm  bool       // standard error is a terminal
	Width    func() int // columns of the terminal
	Height   func() int // lines of the terminal
	OutWidth func() int // columns of standard output, if that is a terminal

	Reconnect time.Duration // how long to retry a job's broken connection; zero means the client's default

	State    string // State, Overlord, Context and Output are the global flags.
	Overlord string
	Context  string
	Output   string
	CSV      bool // Output is json, and the document is written as CSV
	Quiet    bool // --quiet: machines that answered are not shown

	hasAgentState bool // hasAgentState says that --state is the directory of an agent, and chooses no overlord.

	SentDryRun bool  // The arguments of a call have asked for a dry run.
	helpErr    error // --help came with an unknown command. Cobra's help function cannot return that.
}

// NewApp returns one run of a program, with its standard streams and its environment.
func NewApp(p *Program, in, out, errs *os.File, getenv func(string) string) *App {
	return &App{
		Program: p, Stdin: in, Stdout: bufio.NewWriterSize(out, 32<<10), OutFile: out, Stderr: errs, Getenv: getenv,
		InTerm: term.IsTerminal(int(in.Fd())), OutTerm: term.IsTerminal(int(out.Fd())), ErrTerm: term.IsTerminal(int(errs.Fd())),
		Height: func() int {
			_, h, err := term.GetSize(int(out.Fd()))
			if err != nil || h < 5 {
				return 24
			}
			return h
		},
		Width: func() int { return terminalWidth(errs) }, OutWidth: func() int { return terminalWidth(out) },
	}
}

func terminalWidth(f *os.File) int {
	w, _, err := term.GetSize(int(f.Fd()))
	if err != nil || w < 20 {
		return 80
	}
	return w
}

// Main runs one command line and returns the exit status.
func (a *App) Main(ctx context.Context, args []string) int {
	a.Words = args
	root := a.rootFor(args) //nolint:contextcheck // cobra gives its commands the context of ExecuteContextC
	if a.Program.named(a.name).Root == nil {
		a.name, args = cutOldName(root.ValidArgs, args)
	}
	if n := a.Program.named(a.name); n.Root != nil {
		ctx = mapchoice.With(ctx, mapchoice.File) // Func's programs know only the map's file.
		if root = n.Root(a); n.Words != nil {
			args = n.Words(root, args)
		}
	} else {
		args = expandPlural(root, args)
	}
	a.Words = args
	a.Program.AdaptTo(runtime.GOOS, root)
	root.SetArgs(append([]string{}, args...)) // For nil, cobra would take the words of the process.
	found, _, _ := root.Find(args)            // Execute reports the error
	if root.TraverseChildren {
		found = root
	}
	readValuesAsWritten(cmp.Or(found, root))
	cmd, err := root.ExecuteContextC(context.WithValue(ctx, appKey{}, a))
	err = cmp.Or(err, a.helpErr)
	if ferr := a.Stdout.Flush(); ferr != nil && err == nil {
		err = Ran(fmt.Errorf("cannot write the output: %w", ferr))
	}
	if err == nil {
		return ExitOK
	}
	code, text := Verdict(err)
	if code == ExitUsage {
		text = explainUsageError(cmd, args, err)
	}
	if text != "" {
		fmt.Fprintf(a.Stderr, "%s: %s\n", cmd.CommandPath(), ui.EscapeText(a.AddressHints(text)))
	}
	return code
}

// Action wraps f as a command's RunE. Ctrl-C and SIGTERM cancel its context, and its errors are marked
// with [Ran] to tell them from usage errors.
func (a *App) Action(f func(ctx context.Context, cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := a.checkWords(cmd, args); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		err := f(a.collectMistakes(ctx, cmd), cmd, args)
		a.noteDryRun(cmd, err)
		switch err = cmp.Or(err, a.checkConfirmed()); {
		case err == nil:
			return nil
		case ctx.Err() != nil && cmd.Context().Err() == nil:
			return ErrInterrupted
		}
		return Ran(err)
	}
}

// RawAction is Action for commands that handle signals themselves.
func (a *App) RawAction(f func(ctx context.Context, cmd *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := a.checkWords(cmd, args); err != nil {
			return err
		}
		err := f(a.collectMistakes(cmd.Context(), cmd), cmd, args)
		a.noteDryRun(cmd, err)
		if err = cmp.Or(err, a.checkConfirmed()); err != nil {
			return Ran(err)
		}
		return nil
	}
}

// Endpoint returns the location of the overlord. Flags override the environment.
func (a *App) Endpoint() client.Endpoint {
	e := client.Endpoint{State: a.State, Overlord: a.Overlord, Context: a.Context}
	if e == (client.Endpoint{}) {
		e.State, e.Context = input.ChooseFleet(a.Getenv)
	}
	return e
}

// Dial connects to the overlord that the flags name.
func (a *App) Dial(ctx context.Context) (*client.Conn, error) {
	endpoint := a.Endpoint()
	if a.State == "" && endpoint.State != "" && a.Getenv("DOMINION_CONTEXT") != "" {
		a.Note("dominion: DOMINION_CONTEXT is ignored, because DOMINION_STATE is set; unset one of them")
	}
	conn, err := client.Dial(hostroot.With(ctx, a.Program.Root), endpoint)
	if err != nil {
		return nil, err
	}
	if w := conn.Warning(); w != "" {
		a.Note("dominion: %s", a.AddressHints(w))
	}
	if a.ErrTerm && endpoint == (client.Endpoint{}) && conn.HasOtherFleets() {
		a.Note("dominion: using the login %s at %s", conn.ContextName(), conn.Where())
	}
	conn.OnUnconfirmed(func(sites string) { a.unconfirmed.Store(&sites) })
	conn.OnNotice(func(text string) { fmt.Fprintln(a.Stderr, "dominion:", ui.EscapeLine(a.AddressHints(text))) })
	return conn, nil
}

// Note prints an escaped message on standard error.
func (a *App) Note(format string, args ...any) {
	_ = a.Stdout.Flush() // keeps the order on a terminal; the last flush reports any error
	fmt.Fprintln(a.Stderr, ui.EscapeText(a.formatMessage(format, args...)))
}

// checkWords makes the checks that all commands share.
func (a *App) checkWords(cmd *cobra.Command, args []string) error {
	if err := checkPastedWords(args, cmd.ArgsLenAtDash()); err != nil {
		return cmd.FlagErrorFunc()(cmd, err)
	}
	if err := checkShellName(cmd, a.Words); err != nil {
		return err
	}
	a.hasAgentState = a.Program.findTraits(getCommandWords(cmd)).HasAgentState || cmd.Flags().Changed("here")
	return cmp.Or(a.CheckQuiet(cmd), a.CheckOutput())
}

// checkShellName refuses --shell bash where that flag needs no value, so that bash would be a machine or the command.
func checkShellName(cmd *cobra.Command, words []string) error {
	flag := cmd.Flags().Lookup("shell")
	at := slices.IndexFunc(words, func(word string) bool { return word == "--shell" || word == "--" })
	needsNoValue := flag != nil && flag.NoOptDefVal != ""
	hasNextWord := at >= 0 && words[at] == "--shell" && at+1 < len(words)
	if !needsNoValue || !hasNextWord {
		return nil
	}
	if name := words[at+1]; slices.Contains([]string{"bash", "dash", "ksh", "sh", "zsh"}, path.Base(name)) {
		return Usagef("%s after --shell is not its value; to choose a shell, use --shell=%[1]s", name)
	}
	return nil
}

// WithConn is Action for a command that needs a connection to the overlord.
func (a *App) WithConn(f func(ctx context.Context, conn *client.Conn, words []string) error) func(*cobra.Command, []string) error {
	return a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
		conn, err := a.Dial(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		return f(ctx, conn, words)
	})
}

// IsLimited reports whether the operator may only call one method.
func IsLimited(conn *client.Conn) bool {
	_, der, _ := conn.Signer() // without a certificate the next line fails
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return false
	}
	id, _ := pki.IdentityOf(cert) // an empty name has no limit
	_, limited := policy.Limit(id.Name)
	return limited
}

// NewFollower returns the follower of a command with --follow.
func (a *App) NewFollower(name string) order.Follower {
	return order.Follower{Tell: func(format string, args ...any) { a.Note(name+": "+format, args...) }}
}
