// Package hook runs a site's programs at named points, such as before a certificate is signed.
//
// The programs of a point are the files in DIR/POINT. They run one after another, in name order:
//
//	/etc/dominion/hooks.d/sign/pre/10-inventory
//	/etc/dominion/hooks.d/sign/pre/20-quota
//
// Only executable regular files count, and a link counts as its target. Names that begin with a dot, end
// in ~, or contain .rpm or .dpkg- (leftovers of package managers) are skipped.
//
// A program runs in / without a shell, with the point's arguments. Its environment has LC_ALL=C, a PATH,
// DOMINION_POINT, DOMINION_RUN (for internal use) and the point's variables. The first 4 KiB of its
// standard output and error go to the log. When it exits or the point times out, all processes that it
// started are killed.
//
// The directory, the programs, link targets and all directories above them must belong to root or the
// daemon's user, and nobody else may write to them. process.SafeFile checks this each time.
//
// # Vetoes
//
// A point whose last part is "pre" runs before an action, and each of its programs has a veto: the first
// failure ends Run. A program that cannot be started also vetoes. Otherwise, removing an interpreter would
// silently disable a check.
//
// All other points run after the action. There a failure does not stop the other programs, and a program
// that cannot be started only causes a warning in the log.
package hook

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/sys/process"
)

// DefaultDir is the default directory of the programs.
const DefaultDir = "/etc/dominion/hooks.d"

// DefaultTimeout is the default timeout for all programs of a point together.
const DefaultTimeout = 10 * time.Second

const (
	grace      = time.Second // between SIGTERM and SIGKILL
	keepOutput = 4 << 10     // bytes of stdout, and of stderr, that are logged
)

// Runner runs the programs below a directory. It is safe for concurrent use. Its callers must limit how
// many programs run at once.
type Runner struct {
	// Timeout is for all programs of a point together; zero: DefaultTimeout. A program that is still
	// running then gets SIGTERM, and SIGKILL a second later. Set it before the first Run.
	Timeout time.Duration
	// Must requires the directory to exist. If it is missing, for example on an unmounted disk, every
	// point fails, so each "pre" is a veto. Set Must and Env before the first Run.
	Must bool
	// Env adds KEY=VALUE pairs to the environment of all programs.
	Env []string
	// Skip, if not nil, reports the files that Run leaves out because the caller does their work.
	Skip func(file string) bool

	dir    string
	log    *slog.Logger
	runner process.Runner
}

// New returns a Runner for an absolute directory, which need not exist. A nil log is silent.
func New(dir string, log *slog.Logger) *Runner {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	r := &Runner{Timeout: DefaultTimeout, dir: filepath.Clean(dir), log: log, runner: process.System}
	r.runner.Grace, r.runner.Cancel = grace, grace
	return r
}

// Has reports whether Run would run a program or return an error.
func (r *Runner) Has(point string) bool {
	programs, err := r.programs(point)
	return len(programs) > 0 || err != nil
}

// Run runs the programs of a point, whose name is a slash-separated path. They get args, the extra
// KEY=VALUE pairs in env, and input on standard input. The error names each program that failed, with its
// exit status and standard error. A point without programs succeeds.
func (r *Runner) Run(ctx context.Context, point string, args, env []string, input []byte) error {
	veto := path.Base(point) == "pre"
	programs, err := r.programs(point)
	if err != nil {
		return fmt.Errorf("hooks of %s: %w", point, err)
	}
	if len(programs) == 0 {
		return nil
	}
	ctx, stop, env := r.prepare(ctx, point, env)
	defer stop()
	var failed []error
	for _, file := range programs {
		started, err := r.runProgram(ctx, file, args, env, input)
		switch {
		case err == nil:
		case veto:
			return err
		case !started && ctx.Err() == nil:
			r.log.Warn("hook cannot be run", "hook", file, "error", err)
		default:
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}

// prepare returns the time limit and the whole environment of a point's programs.
func (r *Runner) prepare(ctx context.Context, point string, env []string) (context.Context, func(), []string) {
	timeout := r.Timeout
	if timeout <= 0 {
		timeout = DefaultTimeout
	}
	late := &call.Error{Code: call.Timeout, Detail: fmt.Sprintf("the %s hooks did not finish within %s",
		point, timeout)}
	ctx, stop := context.WithTimeoutCause(ctx, timeout, late)
	return ctx, stop, process.Environment(slices.Concat([]string{"DOMINION_POINT=" + point}, r.Env, env)...)
}

// WritePrograms writes the names and contents of the programs at some points, or why they cannot be read, to a digest.
func (r *Runner) WritePrograms(digest io.Writer, points ...string) {
	for _, point := range points {
		files, err := r.programs(point)
		fmt.Fprintln(digest, point, err != nil)
		for _, file := range files {
			text, err := os.ReadFile(file)
			fmt.Fprintf(digest, "%q %t %x\n", filepath.Base(file), err != nil, sha256.Sum256(text))
		}
	}
}

// programs returns the files of a point that may run, sorted by name.
func (r *Runner) programs(point string) ([]string, error) {
	if !filepath.IsLocal(point) {
		return nil, fmt.Errorf("%q is not a valid hook point", point)
	}
	dir := filepath.Join(r.dir, point)
	if there, err := r.safe(dir); !there || err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		if Counts(e.Name()) && runs(file) && (r.Skip == nil || !r.Skip(file)) {
			out = append(out, file)
		}
	}
	return out, nil
}

// safe reports whether a point's directory exists. If it is missing, safe still checks the directories
// above it, because another user must not have been able to remove it.
func (r *Runner) safe(dir string) (there bool, err error) {
	if _, err := os.Lstat(r.dir); errors.Is(err, fs.ErrNotExist) {
		if r.Must {
			return false, fmt.Errorf("directory %s does not exist", r.dir)
		}
		return false, nil // as on most hosts
	}
	for at := dir; ; at = filepath.Dir(at) {
		err := process.SafeDir(at)
		if err == nil || !errors.Is(err, fs.ErrNotExist) || at == r.dir {
			return at == dir && err == nil, err
		}
	}
}

// Strays returns the programs that never run because they are at none of these points. The paths are
// relative to the directory, and sorted. It ignores files that lie deeper than points do, and files in a
// point's subdirectories, such as libraries.
func (r *Runner) Strays(points ...string) (files []string, err error) {
	root := os.DirFS(r.dir)
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains(points, name) || name != "." && !Counts(d.Name()) || strings.Count(name, "/") > 1):
			return fs.SkipDir
		case !d.IsDir() && Counts(d.Name()) && runs(filepath.Join(r.dir, name)):
			files = append(files, name)
		}
		return nil
	})
	return files, err
}

// Counts reports whether a name is not hidden or a leftover of an editor or package manager.
func Counts(name string) bool {
	return !strings.HasPrefix(name, ".") && !strings.HasSuffix(name, "~") && !strings.Contains(name, ".rpm") && !strings.Contains(name, ".dpkg-")
}

// runs reports whether a file should be run. Removing its execute bits disables a hook. A dangling link
// counts as runnable, so that its failure is noticed.
func runs(file string) bool {
	info, err := os.Stat(file)
	return err != nil || info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// runProgram runs one program to completion.
func (r *Runner) runProgram(ctx context.Context, file string, args, env []string, input []byte) (started bool, err error) {
	real, err := filepath.EvalSymlinks(file)
	if err == nil {
		_, err = process.SafeFile(real)
	}
	if err != nil {
		return false, fmt.Errorf("hook %s cannot be run: %w", file, err)
	}
	begun := time.Now()
	res, err := r.runner.Run(ctx, process.Command{
		Path: real, Args: append([]string{file}, args...), Env: env, Dir: "/", Stdin: input,
		KeepStdout: keepOutput, KeepStderr: keepOutput, Whole: true,
	})
	if res == nil {
		return false, fmt.Errorf("hook %s cannot be run: %w", file, err)
	}
	r.log.Info("hook ended", "hook", file, "exit", res.Exit, "took", time.Since(begun),
		"stdout", strings.TrimSpace(string(res.Stdout.Bytes())), "stderr", strings.TrimSpace(string(res.Stderr.Bytes())))
	if err != nil {
		return true, fmt.Errorf("hook %s: %w%s", file, err, res.Words())
	}
	return true, nil
}
