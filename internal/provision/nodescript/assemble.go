package nodescript

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"dominion/internal/text/shellword"
)

// Defaults for Config.
const (
	DefaultTime   = 15 * time.Second // Perceus's connection timeout
	DefaultOutput = 16 << 20
)

// These lines frame the output of the scripts under Perceus193, and in the old protocol under any rules.
const (
	ScriptStart = "# NODESCRIPT START\n"
	ScriptEnd   = "# NODESCRIPT END\n"
)

// Perceus's daemon sent these lines around everything, the first one at once.
const (
	WireStart = "# PERCEUSD START\n"
	WireEnd   = "# PROVISIOND END\n"
)

// Config configures an Assembler.
type Config struct {
	Statedir  string        // required; the directory that holds nodescripts/
	Rules     Rules         // zero: Documented
	OnFailure OnFailure     // zero: as the rules say
	Shell     string        // absolute path; runs the scripts that say #!/bin/sh. Empty: /bin/sh
	Transfer  Transfer      // how nodes get files
	Places    int           // concurrent assemblies. Zero: twice the CPUs, at least 4
	Time      time.Duration // the timeout of one script. Zero: DefaultTime
	Output    int           // bytes of one assembled script. Zero: DefaultOutput
	Log       *slog.Logger  // gets the scripts' standard error, and failures. Nil: discarded

	// OverlordState is the overlord's state directory. If it is set, scripts can run this program to ask the overlord.
	OverlordState string
}

// check returns the configuration with its defaults.
func (c Config) check() (Config, error) {
	switch {
	case c.Statedir == "":
		return c, errors.New("no provisioning state directory was specified")
	case c.Rules > Perceus193 || c.OnFailure > Ignore:
		return c, fmt.Errorf("invalid rule set %d or failure action %d: %w", c.Rules, c.OnFailure, ErrWord)
	case c.Shell != "" && !filepath.IsAbs(c.Shell):
		return c, fmt.Errorf("shell %q: the path must be absolute", c.Shell)
	case c.Places < 0 || c.Time < 0 || c.Output < 0:
		return c, fmt.Errorf("the limits for concurrent scripts (%d), time (%v) and output size (%d) must not be "+
			"negative", c.Places, c.Time, c.Output)
	}
	for _, v := range []string{c.Transfer.Method, c.Transfer.Master, c.Transfer.Prefix} {
		if err := checkValue(v); err != nil {
			return c, err
		}
	}
	c.Places = cmp.Or(c.Places, max(4, 2*runtime.NumCPU()))
	c.Time = cmp.Or(c.Time, DefaultTime)
	c.Output = cmp.Or(c.Output, DefaultOutput)
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	c.OnFailure = c.OnFailure.under(c.Rules)
	var err error
	if c.OverlordState != "" { // Scripts run in /.
		c.OverlordState, err = filepath.Abs(c.OverlordState)
	}
	return c, err
}

// Script is the assembled script for a node, with its sources.
type Script struct {
	// Text is the script. If Failure is set, it reports the failure on the node and exits with status 1.
	Text   []byte
	SHA256 [sha256.Size]byte // of Text
	Ran    []Ran             // in order
	// Failure is why Text holds none of the scripts' output. Empty: it holds all of it.
	Failure string
}

// Ran is a script that took part in an assembly, or should have.
type Ran struct {
	Path    string            // relative to nodescripts/, such as init/all/00-init
	SHA256  [sha256.Size]byte // of the file before it ran; zero when it could not be read
	Bytes   int               // of its output
	Took    time.Duration
	Problem string // why it failed; empty: it did not
	Warning string // about line ends that may break the node's script; empty: none
	Stderr  []byte // the first 16 KiB of its standard error
	Cut     int    // bytes of standard error beyond Stderr
}

// Assembler builds scripts for nodes, a limited number at a time. It is safe for concurrent use.
type Assembler struct {
	cfg  Config
	fair *fairSemaphore
}

// New checks the configuration. It also marks the files that this process inherited as close-on-exec.
func New(cfg Config) (*Assembler, error) {
	cfg, err := cfg.check()
	if err != nil {
		return nil, fmt.Errorf("node scripts: %w", err)
	}
	if err := closeOnExec(); err != nil {
		return nil, fmt.Errorf("node scripts: %w", err)
	}
	return &Assembler{cfg: cfg, fair: newFair(cfg.Places)}, nil
}

// Assemble runs a node's scripts for a state and returns their output. It waits for a slot: each node has
// at most one, and waiting nodes take turns. A failed script is reported in Script, not as an error, and
// unless failures are ignored Text then reports it on the node. An error wraps ErrRequest, comes from ctx,
// or means that STATEDIR cannot be read.
func (a *Assembler) Assemble(ctx context.Context, n Node, state string) (*Script, error) {
	what := func(err error) error {
		return fmt.Errorf("assemble the node script of %.253q for state %.64q: %w", n.Name, state, err)
	}
	if err := checkRequest(n, state); err != nil {
		return nil, what(err)
	}
	if err := a.fair.acquire(ctx, n.Name); err != nil {
		return nil, what(err)
	}
	defer a.fair.release(n.Name)
	t, err := Open(a.cfg.Statedir)
	if err != nil {
		return nil, what(err)
	}
	defer t.Close()
	candidates, err := t.Explain(a.cfg.Rules, n, state)
	if err != nil {
		return nil, what(err)
	}
	w := &work{Config: a.cfg, tree: t, node: n, state: state, env: a.cfg.environment(n, state, t.path)}
	s, err := w.assemble(ctx, candidates)
	if err != nil {
		return nil, what(err)
	}
	s.SHA256 = sha256.Sum256(s.Text)
	return s, nil
}

// work is one assembly.
type work struct {
	Config
	tree  *Tree
	node  Node
	state string
	env   []string
}

func (w *work) assemble(ctx context.Context, candidates []Candidate) (*Script, error) {
	s := &Script{Text: []byte{}}
	if w.node.Missing != "" {
		return w.report(s, Ran{Path: "vnfs/" + w.node.VNFS, Problem: w.node.Missing}), nil
	}
	if err := CheckEtc(w.Statedir, EtcDir); err != nil {
		ran := Ran{Path: w.state, Problem: err.Error()}
		w.tell(ran)
		return w.report(s, ran), nil
	}
	if w.OnFailure == Stop { // before anything runs
		for _, c := range candidates {
			if c.Does == Fails {
				ran := Ran{Path: c.Path(w.state), Problem: c.Note}
				w.tell(ran)
				s.Ran = append(s.Ran, ran)
				return w.report(s, ran), nil
			}
		}
	}
	if w.Rules == Perceus193 {
		s.Text = append(s.Text, ScriptStart...)
	}
	for _, c := range candidates {
		if !c.part() {
			continue
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		start := time.Now()
		ran, text := w.one(ctx, c, max(0, w.Output-len(s.Text)-len(ScriptEnd)))
		ran.Bytes, ran.Took = len(text), time.Since(start)
		if err := context.Cause(ctx); err != nil {
			return nil, err // the caller no longer waits for the result
		}
		if ran.Problem == "" {
			ran.Warning = cmp.Or(ran.Warning, outputWarning(w.Rules, text))
		}
		w.tell(ran)
		s.Ran = append(s.Ran, ran)
		s.Text = append(s.Text, text...)
		if w.Rules == Documented {
			s.Text = append(s.Text, lineEnding(text)...)
		}
		if ran.Problem != "" && w.OnFailure == Stop {
			return w.report(s, ran), nil
		}
		if !w.node.Enabled && w.state == "init" && isFirstScript(c.Name) {
			break // The node stops here, and must not get the secrets of later scripts.
		}
	}
	if w.Rules == Perceus193 {
		s.Text = append(s.Text, ScriptEnd...)
	}
	return s, nil
}

// one returns what one candidate adds to the script.
func (w *work) one(ctx context.Context, c Candidate, room int) (Ran, []byte) {
	ran := Ran{Path: c.Path(w.state)}
	if c.Does == Fails {
		ran.Problem = c.Note
		return ran, nil
	}
	name, args := c.Name, []string(nil)
	if len(c.words) > 0 {
		name, args = c.words[0], c.words[1:]
	}
	file := scripts + "/" + w.state + "/" + c.Folder + "/" + name
	h, sum, id, err := w.tree.look(file)
	if err != nil {
		ran.Problem = plainError(err)
		return ran, nil
	}
	ran.SHA256 = sum
	var o output
	if c.Does == Sent {
		if o.stdout, o.err = w.tree.literal(ran.Path); o.err == nil && len(o.stdout) > room {
			o.err = errOutput
		}
	} else {
		o = program{
			path: w.absolute(file), args: args, env: w.env, shell: w.Shell, time: w.Time, room: room,
			spare: w.Rules == Perceus193,
		}.run(ctx, h)
	}
	ran.Stderr, ran.Cut = o.stderr, o.cut
	switch {
	case errors.Is(o.err, errOutput):
		ran.Problem = fmt.Sprintf("the node's combined script would be larger than %d bytes; the output of this "+
			"script is omitted", w.Output)
		return ran, nil // truncated output could do anything
	case errors.Is(o.err, errTime), errors.Is(o.err, errHeld):
		ran.Problem = fmt.Sprintf("%v after %v", o.err, w.Time)
	case o.err != nil:
		ran.Problem = plainError(o.err)
	case !w.tree.unchanged(file, id, sum):
		ran.Problem = "the script was modified while it was running"
	}
	if ran.Problem == "" {
		ran.Warning = h.flaw
	} else if h.flaw != "" {
		ran.Problem = fmt.Sprintf("%s (%s)", h.flaw, ran.Problem)
	}
	return ran, o.stdout
}

// absolute returns the path that a script is run by. Perceus has a double slash in it, which a script can
// see.
func (w *work) absolute(file string) string {
	if w.Rules == Perceus193 {
		return w.tree.path + "/" + file
	}
	return w.tree.path + file
}

// plainError returns an error's text without the operation and path of a PathError.
func plainError(err error) string {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err.Error()
	}
	return err.Error()
}

// tell logs a script's standard error and its failure.
func (w *work) tell(ran Ran) {
	if len(ran.Stderr) > 0 {
		w.Log.Info("node script wrote to standard error", "script", ran.Path, "node", w.node.Name, "text", string(ran.Stderr), "cut", ran.Cut)
	}
	if ran.Problem != "" {
		w.Log.Warn("node script failed", "script", ran.Path, "node", w.node.Name, "error", ran.Problem)
	}
}

// report replaces all output with a script that reports a failure on the node.
func (w *work) report(s *Script, ran Ran) *Script {
	s.Failure = fmt.Sprintf("%s: %s", visible(ran.Path), visible(ran.Problem))
	s.Text = []byte("# The scripts of this state could not be put together, so none of them runs.\n" +
		"printf '%s\\n' " + shellword.Enclose("dominion: no script for "+w.node.Name+" in state "+w.state+": "+s.Failure) + " >&2\n" +
		"exit 1\n")
	if w.Rules == Perceus193 {
		s.Text = []byte(ScriptStart + string(s.Text) + ScriptEnd)
	}
	return s
}

// visible escapes unprintable characters.
func visible(s string) string {
	q := strconv.Quote(s)
	return strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`)
}
