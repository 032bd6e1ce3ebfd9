// Package nextstart lets methods ask whether the agent could start again with the files that are on the disk now.
//
// A daemon puts its [Checker] into the context of its calls. A method that restarts the agent calls [Refuse] first, and
// one that writes files is wrapped in [WithWarning]. Without a Checker, both do nothing.
package nextstart

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/module"
)

// Checker describes what a daemon needs to start. Its functions must be safe for concurrent use.
type Checker struct {
	// ListFiles returns the paths that an administrator edits. They need not exist.
	ListFiles func() []string
	// Check returns the reason why the daemon would not come back after a restart, or nil.
	Check func(ctx context.Context) error
}

type checkersKey struct{}

// WithChecker adds a checker to those of a context. A sub-overlord has its own and that of its agent.
func WithChecker(ctx context.Context, c Checker) context.Context {
	return context.WithValue(ctx, checkersKey{}, append(slices.Clone(listCheckers(ctx)), c))
}

func listCheckers(ctx context.Context) []Checker {
	checkers, _ := ctx.Value(checkersKey{}).([]Checker)
	return checkers
}

// FindProblem says why the agent would not come back after a restart. It returns "" if it would.
func FindProblem(ctx context.Context) string {
	for _, c := range listCheckers(ctx) {
		if err := c.Check(ctx); err != nil {
			return errtext.WouldNotRestart + err.Error()
		}
	}
	return ""
}

// Refuse returns an error with the code Failed if a restart would cut the machine off.
func Refuse(ctx context.Context) error {
	if problem := FindProblem(ctx); problem != "" {
		return call.Errorf(call.Failed, "%s; nothing was restarted, so fix that first", problem)
	}
	return nil
}

// Stamp is the state of the checkers' files at one time. A missing file is nil.
type Stamp []os.FileInfo

// ReadStamp is much cheaper than FindProblem.
func ReadStamp(ctx context.Context) (stamp Stamp) {
	for _, c := range listCheckers(ctx) {
		for _, path := range c.ListFiles() {
			if path != "" {
				info, _ := os.Stat(path) // FindProblem explains an error.
				stamp = append(stamp, info)
			}
		}
	}
	return stamp
}

// Equal reports whether no file has changed between two stamps.
func (s Stamp) Equal(other Stamp) bool {
	return slices.EqualFunc(s, other, func(a, b os.FileInfo) bool {
		if a == nil || b == nil {
			return a == b
		}
		return os.SameFile(a, b) && a.Size() == b.Size() && a.Mode() == b.Mode() && a.ModTime().Equal(b.ModTime())
	})
}

// Notice is a part of the answers of methods that write files.
type Notice struct {
	Warning string `json:"warning,omitempty" doc:"set if this change affects the agent's own files, such as minion.yaml, so that the agent would fail at its next start; it gives the reason"`
}

// HasWarning reports whether a method's answer has the warning of a Notice.
func HasWarning(output []byte) bool {
	var n Notice
	return json.Unmarshal(output, &n) == nil && strings.HasPrefix(n.Warning, errtext.WouldNotRestart)
}

func (n *Notice) setWarning(text string) { n.Warning = text }

// withNotice is a pointer to an answer that embeds Notice.
type withNotice[Out any] interface {
	*Out
	setWarning(text string)
}

// WithWarning makes a method warn if it changes one of the agent's files, and leaves them unusable. The change itself
// stands: it may be the first of two, or meant for a newer program.
func WithWarning[In, Out any, P withNotice[Out]](
	method func(context.Context, *module.Env, In) (Out, error),
) func(context.Context, *module.Env, In) (Out, error) {
	return func(ctx context.Context, env *module.Env, in In) (Out, error) {
		before := ReadStamp(ctx)
		out, err := method(ctx, env, in)
		if !ReadStamp(ctx).Equal(before) {
			P(&out).setWarning(FindProblem(ctx))
		}
		return out, err
	}
}
