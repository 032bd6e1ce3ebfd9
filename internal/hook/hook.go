// Package hook runs the programs of a site at named points, such as before a certificate
// is signed.
//
// The programs of a point are the files of DIR/POINT, and run one after another in the
// order of their names:
//
//	/etc/dominion/hooks.d/sign/pre/10-inventory
//	/etc/dominion/hooks.d/sign/pre/20-quota
//
// Names that begin with a dot, end in ~, or have .rpm or .dpkg- in them (what package
// managers leave) do not count, nor do files that are not executable and what is no
// regular file. A link counts as what it leads to.
//
// A program is started directly, never through a shell, with the arguments of the point, / as
// its directory and an environment that holds LC_ALL=C, a PATH, DOMINION_POINT, DOMINION_RUN
// (its own use) and what the point gives. The first 4 KiB of its output and of its errors
// go to the log. When it ends, or the time of the point is over, all that it started is
// killed.
//
// The directory, the programs, what links lead to and all directories above these must
// belong to root or the daemon's user and be writable by nobody else; run.SafeFile
// checks it each time.
//
// # Vetoes
//
// A point whose last part is "pre" is asked before something is done, and every one of its programs has a
// veto: the first that fails ends Run. One that cannot be started vetoes
// too. A check that silently does not take place is worse than one that is in the way:
// who removed an interpreter would have opened the door. At all other points the thing
// has happened, so a failure keeps no other program from running, and one that cannot
// be started is a warning in the log.
package hook

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/modules/run"
)

// DefaultDir is where the programs are unless told otherwise.
const DefaultDir = "/etc/dominion/hooks.d"

// DefaultTimeout is for all programs of a point together.
const DefaultTimeout = 10 * time.Second

const (
	grace      = time.Second // between SIGTERM and SIGKILL, after the time is over
	keepOutput = 4 << 10     // bytes of output and of errors that are logged
)

// Runner runs the programs below a directory. It may be used by any number of goroutines
// and does not bound how many programs run: its callers do.
type Runner struct {
	// Timeout is for all programs of a point together; zero: DefaultTimeout. What runs
	// then gets SIGTERM, and SIGKILL a second later. Set before the first Run.
	Timeout time.Duration
	// Must says that the directory has to be there. When it is not, as when the disk that
	// it is on was not mounted, every point fails, so that each "pre" is a veto. Set before
	// the first Run, as is Env.
	Must bool
	// Env is more of the environment of all programs, as KEY=VALUE.
	Env []string

	dir    string
	log    *slog.Logger
	runner run.Runner
}

// New returns a Runner for an absolute directory, which need not exist; nil for log: silent.
func New(dir string, log *slog.Logger) *Runner {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	r := &Runner{Timeout: DefaultTimeout, dir: filepath.Clean(dir), log: log, runner: run.System}
	r.runner.Grace, r.runner.Cancel = grace, grace
	return r
}

// Has reports whether Run would have something to do, or to say.
func (r *Runner) Has(point string) bool {
	programs, err := r.programs(point)
	return len(programs) > 0 || err != nil
}

// Run runs the programs of a point, whose name has its parts divided by slashes, with
// args, more of the environment as KEY=VALUE, and input to read. Its error names the
// programs that failed, with how they ended and what they wrote about it. Without programs it is nil.
func (r *Runner) Run(ctx context.Context, point string, args, env []string, input []byte) error {
	veto := path.Base(point) == "pre"
	programs, err := r.programs(point)
	if err != nil {
		return fmt.Errorf("hooks of %s: %w", point, err)
	}
	if len(programs) == 0 {
		return nil
	}
	timeout := r.Timeout
	if timeout <= 0 {
		timeout = DefaultTimeout
	}
	late := &call.Error{Code: call.Timeout, Detail: fmt.Sprintf("the hooks of %s have %s", point, timeout)}
	ctx, stop := context.WithTimeoutCause(ctx, timeout, late)
	defer stop()
	env = run.Environment(slices.Concat([]string{"DOMINION_POINT=" + point}, r.Env, env)...)
	var failed []error
	for _, file := range programs {
		started, err := r.one(ctx, file, args, env, input)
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

// programs returns the files of a point that may run, sorted by name.
func (r *Runner) programs(point string) ([]string, error) {
	if !filepath.IsLocal(point) {
		return nil, fmt.Errorf("%q is no name of a point", point)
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
		if counts(e.Name()) && runs(file) {
			out = append(out, file)
		}
	}
	return out, nil
}

// safe reports whether the directory of a point is there. When it is not, nobody else may
// have been able to take it away: the directories above are looked at all the same.
func (r *Runner) safe(dir string) (there bool, err error) {
	if _, err := os.Lstat(r.dir); errors.Is(err, fs.ErrNotExist) {
		if r.Must {
			return false, fmt.Errorf("directory %s is not there", r.dir)
		}
		return false, nil // as on most hosts
	}
	for at := dir; ; at = filepath.Dir(at) {
		err := run.SafeDir(at)
		if err == nil || !errors.Is(err, fs.ErrNotExist) || at == r.dir {
			return at == dir && err == nil, err
		}
	}
}

// Strays returns the programs below the directory that never run since they are at none of
// these points, by their paths below it, sorted. What lies deeper than points do, or in a
// directory of a point's own, such as a library, is none.
func (r *Runner) Strays(points ...string) (files []string, err error) {
	root := os.DirFS(r.dir)
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains(points, name) || name != "." && !counts(d.Name()) || strings.Count(name, "/") > 1):
			return fs.SkipDir
		case !d.IsDir() && counts(d.Name()) && runs(filepath.Join(r.dir, name)):
			files = append(files, name)
		}
		return nil
	})
	return files, err
}

// counts tells programs from what editors and package managers leave.
func counts(name string) bool {
	return !strings.HasPrefix(name, ".") && !strings.HasSuffix(name, "~") && !strings.Contains(name, ".rpm") && !strings.Contains(name, ".dpkg-")
}

// runs reports whether a file is to be run: taking its x away is how one switches it off.
// A link that leads nowhere is, so that its failure is seen.
func runs(file string) bool {
	info, err := os.Stat(file)
	return err != nil || info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// one runs one program to its end.
func (r *Runner) one(ctx context.Context, file string, args, env []string, input []byte) (started bool, err error) {
	real, err := filepath.EvalSymlinks(file)
	if err == nil {
		_, err = run.SafeFile(real)
	}
	if err != nil {
		return false, fmt.Errorf("hook %s cannot be run: %w", file, err)
	}
	begun := time.Now()
	res, err := r.runner.Run(ctx, run.Command{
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
