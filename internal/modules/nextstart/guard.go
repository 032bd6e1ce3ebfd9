package nextstart

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	"dominion/call"
	"dominion/internal/sys/turn"
	"dominion/internal/text/errtext"
	"dominion/module"
)

// A watch follows the checkers' files during one call.
type watch struct {
	files    []*watchedFile
	isDryRun bool
	tempDir  string // tempDir has the stand-ins. It is empty until one is needed.
	err      error  // err says why a stand-in could not be made.
}

type watchedFile struct {
	path    string
	before  os.FileInfo // before is nil for a missing file.
	aliases []string    // aliases are the absolute paths of the file. They are nil until they are needed.
	isNoted bool        // isNoted reports whether the call has named the file, even if that was up to date.
	standIn string      // standIn is what a dry run would put in the file's place, or empty.
}

type watchKey struct{}

// Guard makes a method fail if it writes one of the agent's files, and the agent could not start afterwards. The change
// itself stands: it may be the first of two, or meant for a newer program.
//
// Guard sees real changes by itself. A dry run, or the repetition of a failed call, changes nothing, so the method has
// to call [NoteEdit], [NoteLink] or [NoteRemoval].
func Guard[In, Out any](
	method func(context.Context, *module.Env, In) (Out, error),
) func(context.Context, *module.Env, In) (Out, error) {
	return func(ctx context.Context, env *module.Env, in In) (Out, error) {
		w := &watch{isDryRun: turn.IsDryRun(ctx)}
		for _, path := range listFiles(ctx) {
			w.files = append(w.files, &watchedFile{path: path, before: statFile(path)})
		}
		defer func() { _ = os.RemoveAll(w.tempDir) }() // Only this user can read a leftover.

		ctx = context.WithValue(ctx, watchKey{}, w)
		out, err := method(ctx, env, in)
		problem := w.findOwnProblem(ctx)
		if problem == "" {
			return out, cmp.Or(err, w.err)
		}

		if answer, ok := any(&out).(interface{ setWarning(text string) }); ok {
			answer.setWarning(problem)
		}
		if !w.isDryRun {
			problem += "; the change was not undone, so fix that before the machine restarts"
		}
		return out, cmp.Or[error](err, call.Errorf(call.Failed, "%s", problem))
	}
}

// FindOwnProblem returns the problem for which Guard would fail the running call, or "".
func FindOwnProblem(ctx context.Context) string {
	w, ok := ctx.Value(watchKey{}).(*watch)
	if !ok {
		return ""
	}
	return w.findOwnProblem(ctx)
}

// findOwnProblem is FindProblem, but returns "" for a problem that has nothing to do with the call.
func (w *watch) findOwnProblem(ctx context.Context) string {
	touched := make(map[string]bool)
	var realNames []string
	for _, f := range w.files {
		if f.isNoted || !isUnchanged(f.before, statFile(f.path)) {
			touched[f.path] = true
		}
		if f.standIn != "" {
			realNames = append(realNames, f.standIn, f.path)
		}
	}
	if len(touched) == 0 && len(listFiles(ctx)) == len(w.files) { // A new drop-in was not among the files.
		return ""
	}

	err := runCheckers(ctx)
	if invalid, ok := errors.AsType[*InvalidFile](err); err == nil || ok && !touched[invalid.Path] {
		return ""
	}
	return errtext.WouldNotRestart + strings.NewReplacer(realNames...).Replace(err.Error())
}
