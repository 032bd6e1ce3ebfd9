// Package nextstart lets methods ask whether the agent could start again with the files that are on the disk now.
//
// A daemon puts its [Checker] into the context of its calls. A method that restarts the agent calls [Refuse] first, and
// one that writes files is wrapped in [Guard]. Without a Checker, both do nothing.
package nextstart

import (
	"context"
	"os"
	"slices"

	"dominion/call"
	"dominion/internal/text/errtext"
)

// Checker describes what a daemon needs to start. Its functions must be safe for concurrent use.
type Checker struct {
	// ListFiles returns the paths that an administrator edits. They need not exist.
	ListFiles func() []string
	// Check returns the reason why the daemon would not come back after a restart, or nil. It reads each file at
	// the path that [Locate] returns.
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

// InvalidFile is an error of Check that no other file can have caused.
type InvalidFile struct {
	Path string // Path is as in ListFiles.
	Err  error
}

func (e *InvalidFile) Error() string { return e.Err.Error() }

func runCheckers(ctx context.Context) error {
	for _, c := range listCheckers(ctx) {
		if err := c.Check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// FindProblem says why the agent would not come back after a restart. It returns "" if it would.
func FindProblem(ctx context.Context) string {
	if err := runCheckers(ctx); err != nil {
		return errtext.WouldNotRestart + err.Error()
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
	for _, path := range listFiles(ctx) {
		stamp = append(stamp, statFile(path))
	}
	return stamp
}

func listFiles(ctx context.Context) (paths []string) {
	for _, c := range listCheckers(ctx) {
		paths = append(paths, c.ListFiles()...)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

func statFile(path string) os.FileInfo {
	info, _ := os.Stat(path) // FindProblem explains an error.
	return info
}

// Equal reports whether no file has changed between two stamps.
func (s Stamp) Equal(other Stamp) bool { return slices.EqualFunc(s, other, isUnchanged) }

// isUnchanged ignores the entries of a directory.
func isUnchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	hasSameContent := a.IsDir() || a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
	hasSameAccess := a.Mode() == b.Mode() && getOwner(a) == getOwner(b)
	return os.SameFile(a, b) && hasSameContent && hasSameAccess
}

// Notice is a part of the answers of methods that write files.
type Notice struct {
	Warning string `json:"warning,omitempty" doc:"a side effect that you should know of, such as a change to minion.yaml with which the agent would fail at its next start"`
}

func (n *Notice) setWarning(text string) { n.Warning = text }
