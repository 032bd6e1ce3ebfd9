package nodes

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/internal/cli"
	"dominion/internal/provision/mac"
	"dominion/internal/provision/nodescript"
	"dominion/internal/text/input"
)

func (a *app) nodescriptCmd() *cobra.Command {
	return cli.ParentCommand("nodescript", "Show and check the scripts that provision nodes",
		`A node script is a program in STATEDIR/nodescripts. The overlord runs the
program and sends its output to the node, which runs that output as a shell
script.

These commands work without a running overlord. If an overlord is running and
you give no --statedir, the commands explain and show ask it for the node's
settings. Flags override those settings.`,
		`  # Write the standard scripts
  dominion nodescript install
  # Check all scripts
  dominion nodescript lint
  # List the scripts of a node
  dominion nodescript explain n0001 init
  # Print the result
  dominion nodescript show n0001 init`,
		a.nodescriptExplainCmd(), a.nodescriptShowCmd(), a.nodescriptLintCmd(), a.nodescriptInstallCmd())
}

// nodeFlags describe a node and the rules that choose its scripts.
type nodeFlags struct {
	statedirFlag
	node             nodescript.Node
	rules, onFailure string
	overlord         *apipb.ProvisionInfo // the overlord's provisioning settings; nil if unknown
}

func (f *nodeFlags) on(cmd *cobra.Command) {
	f.statedirFlag.on(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.node.Group, "group", "", "the node's `GROUP`")
	fl.StringVar(&f.node.VNFS, "vnfs", "", "`NAME` of the node's capsule (image)")
	fl.BoolVar(&f.node.Enabled, "enabled", true, "whether the node is enabled")
	fl.IntVar(&f.node.Debug, "debug", 0, "the node's debug `LEVEL`, 0 to 9")
	fl.StringVar(&f.node.Addr, "ip", "", "the node's IP `ADDRESS`")
	fl.StringVar(&f.node.ID, "id", "", "the node's MAC `ADDRESS`")
	rulesFlag(cmd, &f.rules)
}

func rulesFlag(cmd *cobra.Command, rules *string) {
	cmd.Flags().StringVar(rules, "rules", "documented", "`RULES` that select the scripts: documented or perceus-1.9.3")
	complete := cobra.FixedCompletions([]string{"documented", "perceus-1.9.3"}, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("rules", complete); err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

// read returns the node, the state and the rules of a command line. Values without a flag come from the
// overlord, if one runs and --statedir is not given.
func (f *nodeFlags) read(ctx context.Context, a *app, cmd *cobra.Command, words []string) (nodescript.Node, string, nodescript.Rules, error) {
	if err := f.askOverlord(ctx, a, cmd, words); err != nil {
		return nodescript.Node{}, "", 0, err
	}
	rules, err := nodescript.ParseRules(f.rules)
	if err != nil {
		return nodescript.Node{}, "", 0, cli.Usagef("--%v", err)
	}
	n := f.node
	if hw, err := mac.Parse(n.ID); err == nil {
		n.ID = hw.String()
	}
	if n.Name, err = input.Name(words[0]); err != nil {
		return nodescript.Node{}, "", 0, cli.Usagef("%v", err)
	}
	return n, words[1], rules, nil
}

// wrongRequest turns an error about a node's fields into a usage error.
func wrongRequest(err error) error {
	if errors.Is(err, nodescript.ErrRequest) {
		return cli.Usagef("%v", err)
	}
	return err
}

// candidateDoc is one file in nodescript explain.
type candidateDoc struct {
	Script string   `json:"script"` // relative to nodescripts/
	Does   string   `json:"does"`
	Order  int      `json:"order,omitempty"`     // position among the scripts that take part
	Ties   []string `json:"tied_with,omitempty"` // scripts of the same name that run too
	By     string   `json:"overridden_by,omitempty"`
	Over   []string `json:"overrides,omitempty"`
	Link   string   `json:"link,omitempty"` // target of a symbolic link
	Note   string   `json:"note,omitempty"`
}

func candidateDocOf(c nodescript.Candidate, state string) candidateDoc {
	at := func(folder string) string { return nodescript.Candidate{Folder: folder, Name: c.Name}.Path(state) }
	d := candidateDoc{Script: c.Path(state), Does: c.Does.String(), Order: c.Order, Link: c.Link, Note: c.Note}
	for _, f := range c.Ties {
		d.Ties = append(d.Ties, at(f))
	}
	for _, f := range c.Over {
		d.Over = append(d.Over, at(f))
	}
	if c.By != "" {
		d.By = at(c.By)
	}
	return d
}

// what describes how the file is treated, for the WHAT column.
func (d candidateDoc) what() string {
	s := d.Does
	for _, part := range []struct{ word, text string }{
		{", tied with ", strings.Join(d.Ties, ", ")},
		{" by ", d.By},
		{" instead of ", strings.Join(d.Over, ", ")},
		{": ", d.Note},
		{"; link to ", d.Link},
	} {
		if part.text != "" {
			s += part.word + part.text
		}
	}
	return s
}

func (a *app) nodescriptExplainCmd() *cobra.Command {
	var f nodeFlags
	cmd := &cobra.Command{
		Use: "explain NODE STATE", Short: "List the scripts of a node in the order in which they run",
		Long: `Explain lists the scripts that apply to a node in a state, such as init or ready.
It also lists the files that do not run, with the reason. It runs nothing.`,
		Example: `  # Which scripts provision n0001?
  dominion nodescript explain n0001 init
  # Which would, with another image and group?
  dominion nodescript explain n0001 init --vnfs debian13 --group web`,
		Args: cli.Args(2, 2, "a node and a state"), ValidArgsFunction: a.completeNodeState,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		n, state, rules, err := f.read(ctx, a, cmd, words)
		if err != nil {
			return err
		}
		dir, err := f.Find(ctx, a.App)
		if err != nil {
			return err
		}
		t, err := nodescript.Open(dir)
		if err != nil {
			return err
		}
		defer t.Close()
		candidates, err := t.Explain(rules, n, state)
		if err != nil {
			return wrongRequest(err)
		}
		var rows []candidateDoc
		for _, c := range candidates {
			rows = append(rows, candidateDocOf(c, state))
		}
		if len(rows) == 0 && a.Output == cli.OutText {
			return a.Text("no script found for %s in state %s\n", n.Name, state)
		}
		return cli.List(a.App, "scripts", rows, []string{"ORDER", "SCRIPT", "WHAT"}, func(d candidateDoc) []string {
			order := "-"
			if d.Order > 0 {
				order = fmt.Sprint(d.Order)
			}
			return []string{order, d.Script, d.what()}
		})
	})
	f.on(cmd)
	return cmd
}

// showFlags are the flags of nodescript show.
type showFlags struct {
	nodeFlags
	transfer nodescript.Transfer
	shell    string
	time     time.Duration
	wire     bool
}

func (a *app) nodescriptShowCmd() *cobra.Command {
	var f showFlags
	cmd := &cobra.Command{
		Use: "show NODE STATE", Short: "Print the script that a node would get",
		Long: `Show runs a node's scripts on this host, as you, and prints their joined output.
The node is not contacted. If a script fails, show prints the error script that
the node would get, and exits with status 1.`,
		Example: `  # Print the script that provisions n0001
  dominion nodescript show n0001 init
  # Check its syntax
  dominion nodescript show n0001 init | sh -n
  # Print the bytes that Perceus would send
  dominion nodescript show n0001 ready --rules perceus-1.9.3 --wire`,
		Args: cli.Args(2, 2, "a node and a state"), ValidArgsFunction: a.completeNodeState,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		n, state, rules, err := f.read(ctx, a, cmd, words)
		if err != nil {
			return err
		}
		f.asProvisioned(cmd)
		onFailure, err := nodescript.ParseOnFailure(f.onFailure)
		if err != nil {
			return cli.Usagef("--on-failure %q: use stop or ignore", f.onFailure)
		}
		if f.wire && rules != nodescript.Perceus193 {
			return cli.Usagef("--wire requires --rules perceus-1.9.3")
		}
		if f.time <= 0 {
			return cli.Usagef("--timeout %v: expected a positive duration", f.time)
		}
		dir, err := f.Find(ctx, a.App)
		if err != nil {
			return err
		}
		assembler, err := nodescript.New(nodescript.Config{
			Statedir: dir, Rules: rules, OnFailure: onFailure, Shell: f.shell, Transfer: f.transfer, Time: f.time,
			OverlordState: a.StateDir(),
		})
		if err != nil {
			return cli.Usagef("%v", err)
		}
		s, err := assembler.Assemble(ctx, n, state)
		if err != nil {
			return wrongRequest(err)
		}
		return a.showScript(s, n.Name, state, rules, f.wire)
	})
	f.on(cmd)
	fl := cmd.Flags()
	fl.StringVar(&f.onFailure, "on-failure", "", "`ACTION` after a script fails: stop or ignore (default: depends on --rules)")
	fl.StringVar(&f.shell, "shell", "", "`PATH` of the shell for scripts that begin with #!/bin/sh (default /bin/sh)")
	fl.StringVar(&f.transfer.Method, "method", "http", "`METHOD` by which nodes get files: http or nfs")
	fl.StringVar(&f.transfer.Master, "master", "", "`ADDRESS` of the file server")
	fl.StringVar(&f.transfer.Prefix, "prefix", "", "`PREFIX` for the paths of files")
	fl.DurationVarP(&f.time, "timeout", "t", nodescript.DefaultTime, "kill each script after `DURATION`")
	fl.BoolVar(&f.wire, "wire", false, "add the first and last line of Perceus's protocol")
	return cmd
}

// scriptDoc is the JSON output of nodescript show.
type scriptDoc struct {
	Node    string   `json:"node"`
	State   string   `json:"state"`
	Rules   string   `json:"rules"`
	SHA256  string   `json:"sha256"` // of the script, without the lines of --wire
	Failure string   `json:"failure,omitempty"`
	Script  *string  `json:"script,omitempty"`
	Base64  *string  `json:"script_base64,omitempty"` // instead of script, when that is not UTF-8
	Ran     []ranDoc `json:"ran"`
}

type ranDoc struct {
	Script  string `json:"script"`
	SHA256  string `json:"sha256,omitempty"` // of the file; left out when it could not be read
	Bytes   int    `json:"bytes"`            // size of its output
	TookMS  int64  `json:"took_ms"`
	Problem string `json:"problem,omitempty"`
	Warning string `json:"warning,omitempty"`
	Stderr  string `json:"stderr,omitempty"` // the beginning of its standard error
}

// showScript prints an assembled script, and the scripts' complaints on standard error. The script is
// escaped on a terminal and unchanged elsewhere.
func (a *app) showScript(s *nodescript.Script, node, state string, rules nodescript.Rules, wire bool) error {
	text := s.Text
	if wire {
		text = []byte(nodescript.WireStart + string(text) + nodescript.WireEnd)
	}
	doc := scriptDoc{Node: node, State: state, Rules: rules.String(), SHA256: hex.EncodeToString(s.SHA256[:]), Failure: s.Failure, Ran: []ranDoc{}}
	if utf8.Valid(text) {
		doc.Script = new(string(text))
	} else {
		doc.Base64 = new(base64.StdEncoding.EncodeToString(text))
	}
	for _, r := range s.Ran {
		doc.Ran = append(doc.Ran, ranDoc{r.Path, hex.EncodeToString(r.SHA256[:]), r.Bytes, r.Took.Milliseconds(), r.Problem, r.Warning, string(r.Stderr)})
		for line := range strings.Lines(string(r.Stderr)) {
			a.Note("%s: %s", r.Path, strings.TrimSuffix(line, "\n"))
		}
		if r.Cut > 0 {
			a.Note("%s: … and %d more bytes", r.Path, r.Cut)
		}
		if r.Warning != "" {
			a.Note("%s: warning: %s", r.Path, r.Warning)
		}
		if r.Problem != "" && s.Failure == "" {
			a.Note("dominion nodescript show: %s: %s", r.Path, r.Problem)
		}
	}
	if len(s.Ran) == 0 && s.Failure == "" && a.Output == cli.OutText {
		a.Note("dominion nodescript show: %s has no script for the state %q", node, state)
	}
	var err error
	switch {
	case a.Output != cli.OutText:
		err = a.Document(doc)
	case a.OutTerm:
		err = a.Text("%s", text)
	default:
		err = a.Write(text)
	}
	if err == nil && s.Failure != "" {
		err = errors.New(s.Failure)
	}
	return err
}
