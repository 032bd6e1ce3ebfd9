package orders

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/work/callargs"
	"dominion/rollout"
)

// A suggestion has these words in place of what it cannot show. job rerun refuses them.
const (
	commandPlaceholder = "COMMAND"
	valuePlaceholder   = "VALUE"
)

// runFields are the arguments of a command that have a flag of the same name.
var runFields = []string{"user", "dir", "login", "env", "stdin"}

// stageFlagNames are the flags that decide about the stages of a rerun.
var stageFlagNames = []string{"canary", "batch", "order-by", "one-per", "no-stages"}

// rerunHint builds the command that repeats a job. Each text of the overlord in it is one quoted value.
type rerunHint struct {
	cmd    *cobra.Command // cmd has the flags that were typed, which the suggestion keeps.
	job    *client.JobInfo
	method string
	terms  order.Terms
	// showsCommand says that the operator has typed the command in terms. That of the overlord is never suggested.
	showsCommand bool
}

func newRerunHint(cmd *cobra.Command, job *client.JobInfo) *rerunHint {
	h := &rerunHint{cmd: cmd, job: job, method: job.Method, terms: order.TermsOf(job)}
	if f := cmd.Flags().Lookup("shell"); f != nil && f.Changed && isRunMethod(h.method) {
		h.method = "command.shell"
		if f.Value.String() == "false" {
			h.method = "command.run"
		}
	}
	return h
}

// hideValues replaces the values that the flags of a run do not give with placeholders.
func (h *rerunHint) hideValues() {
	for i, a := range h.terms.Arguments {
		if !slices.Contains(runFields, a.Name) && a.Name != "interpreter" {
			h.terms.Arguments[i].Values = nil
		}
	}
}

func (h *rerunHint) String() string {
	id := h.job.ID.String()
	again := []string{"job rerun", id}
	switch {
	case transferCommands[h.method] != "": // The job does not record which files the command has left out.
		return "repeat your " + transferCommands[h.method] + " command with --rerun " + id
	case h.method == callargs.MethodScript:
		return h.join([]string{"script FILE '*' --rerun", id}, h.runFlags(), h.keptFlags(), h.scriptWords())
	case h.method == client.MethodSteps && !h.isTyped("steps"):
		return h.join(again, []string{"--steps FILE"}, h.typedFlags())
	case h.fitsRun() && h.method == "command.shell":
		return h.join(again, h.runFlags(), h.typedFlags(), []string{h.formatShell(), "--"}, h.commandWords("script"))
	case h.fitsRun() && h.job.Method != h.method:
		return h.join(again, h.runFlags(), h.typedFlags(), []string{"--shell=false --"}, h.commandWords("argv"))
	case h.fitsRun():
		return h.join(again, h.runFlags(), h.typedFlags(), []string{"--"}, h.commandWords("argv"))
	}
	return h.join(again, h.namedWords(), h.typedFlags())
}

// asCall returns the suggestion for which the operator names the method.
func (h *rerunHint) asCall() string {
	return h.join([]string{"call '*' METHOD --rerun", h.job.ID.String()}, h.namedWords(), h.keptFlags())
}

// join makes a command of words, for the same overlord as the typed one.
func (h *rerunHint) join(words ...[]string) string {
	head := []string{"dominion"}
	h.cmd.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			head = append(head, formatFlag(f))
		}
	})
	return strings.Join(append(head, slices.Concat(words...)...), " ")
}

func (h *rerunHint) isTyped(flag string) bool { return h.cmd.Flags().Changed(flag) }

// fitsRun reports whether a command and the flags of a run can give all arguments.
func (h *rerunHint) fitsRun() bool {
	return isRunMethod(h.method) && !slices.ContainsFunc(h.terms.Arguments, func(a order.Argument) bool {
		isTypedShell := a.Name == "shell" && h.formatShell() != "--shell"
		return a.Name != "argv" && a.Name != "script" && !isTypedShell && !slices.Contains(runFields, a.Name)
	})
}

// formatShell returns the flag --shell, with a shell only if the operator has typed it.
func (h *rerunHint) formatShell() string {
	if h.isTyped("shell") {
		return formatFlag(h.cmd.Flags().Lookup("shell"))
	}
	return "--shell"
}

// typedFlags returns the typed flags that give no arguments, and --dry-run if the job was one.
func (h *rerunHint) typedFlags(except ...string) (words []string) {
	except = slices.Concat(except, runFields, []string{"shell", "args"})
	h.cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains(except, f.Name) {
			words = append(words, formatFlag(f))
		}
	})
	if h.terms.DryRun && !h.isTyped("dry-run") {
		words = append(words, "--dry-run")
	}
	return words
}

// keptFlags adds to typedFlags all that job rerun keeps by itself. With --rerun, other commands keep only the way.
func (h *rerunHint) keptFlags() []string {
	words := h.typedFlags("as-given", "no-stages", "steps", "from-failed", "yes")
	if h.terms.Private && !h.isTyped("private") {
		words = append(words, "--private")
	}
	if h.job.Timeout > 0 && !h.isTyped("timeout") {
		words = append(words, "--timeout", phrase.Duration(h.job.Timeout))
	} else if !h.isTyped("timeout") {
		words = append(words, "--timeout 0")
	}
	if h.job.Rollout == nil || slices.ContainsFunc(stageFlagNames, h.isTyped) {
		return words
	}
	rules, err := rollout.Parse(h.job.Rollout.Rules)
	if err != nil {
		return append(words, "--batch", valuePlaceholder)
	}
	if h.isTyped("not-after") || rules.IsOverdue(time.Now()) {
		rules.NotAfter = time.Time{}
	}
	return append(words, cli.QuoteWords(strings.Fields(rules.String()))...)
}

// runFlags returns the flags for runFields: the typed ones, and those of the job.
func (h *rerunHint) runFlags() (words []string) {
	for _, name := range runFields {
		a, f := h.terms.Find(name), h.cmd.Flags().Lookup(name)
		switch {
		case name == "env":
			words = append(words, h.envFlags()...)
		case h.isTyped(name) && f.Value.String() != f.DefValue:
			words = append(words, formatFlag(f))
		case a.Name == "" || name == "login" && formatValue(a) == "false":
		case name == "login":
			words = append(words, "--login")
		case name == "stdin":
			words = append(words, "--stdin FILE")
		default:
			words = append(words, "--"+name, formatValue(a))
		}
	}
	return words
}

// envFlags shows no value, since that may be a secret. It never suggests KEY alone for a key of the overlord's record,
// because that would send the operator's own variable.
func (h *rerunHint) envFlags() (words []string) {
	typed, _ := h.cmd.Flags().GetStringArray("env") // job show has no such flag.
	var keys []string
	for _, entry := range typed {
		key, _, _ := strings.Cut(entry, "=")
		keys = append(keys, key)
	}
	for _, a := range h.terms.Arguments {
		if a.Name == "env" && !slices.Contains(keys, a.Key) {
			keys = append(keys, a.Key)
		}
	}
	for _, key := range keys {
		if slices.Contains(typed, key) {
			words = append(words, "--env", shellword.Quote(key))
		} else {
			words = append(words, "--env", shellword.Quote(key)+"="+valuePlaceholder)
		}
	}
	return words
}

func (h *rerunHint) commandWords(field string) []string {
	if values := h.terms.Find(field).Values; h.showsCommand && values != nil {
		return cli.QuoteWords(values)
	}
	return []string{commandPlaceholder}
}

func (h *rerunHint) scriptWords() (words []string) {
	if a := h.terms.Find("interpreter"); a.Values != nil {
		words = append(words, "--interpreter", shellword.Quote(strings.Join(a.Values, " ")))
	}
	if a := h.terms.Find("args"); a.Values != nil {
		return slices.Concat(words, []string{"--"}, cli.QuoteWords(a.Values))
	} else if a.Name != "" {
		return append(words, "-- ARGUMENT...")
	}
	return words
}

// namedWords returns the arguments as name=value. A value with @ is left to the operator, since it could name a local
// file.
func (h *rerunHint) namedWords() (words []string) {
	for _, a := range h.terms.Arguments {
		head := a.Name + "="
		if a.Key != "" {
			head += shellword.Quote(a.Key) + "="
		}
		isCode := isRunMethod(h.method) && (a.Name == "argv" || a.Name == "script") && !h.showsCommand
		namesFile := slices.ContainsFunc(a.Values, func(v string) bool { return strings.HasPrefix(v, "@") })
		if a.Values == nil || isCode || namesFile {
			a.Values = []string{valuePlaceholder}
		}
		for _, value := range a.Values {
			words = append(words, head+shellword.Quote(value))
		}
	}
	return words
}

// formatValue returns the single value of an argument for a shell, or the placeholder.
func formatValue(a order.Argument) string {
	if len(a.Values) != 1 {
		return valuePlaceholder
	}
	return shellword.Quote(a.Values[0])
}

func formatFlag(f *pflag.Flag) string {
	if list, isRepeated := f.Value.(pflag.SliceValue); isRepeated && f.Value.Type() == "stringArray" {
		var words []string
		for _, value := range list.GetSlice() {
			words = append(words, "--"+f.Name, shellword.Quote(value))
		}
		return strings.Join(words, " ")
	}

	switch value := f.Value.String(); {
	case f.NoOptDefVal == "":
		return "--" + f.Name + " " + shellword.Quote(value)
	case value != f.NoOptDefVal:
		return "--" + f.Name + "=" + shellword.Quote(value)
	}
	return "--" + f.Name
}
