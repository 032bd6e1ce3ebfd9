// Package cron shows what cron runs on a machine, and when. It reads the tables of crontab(5) and the
// script directories that they run.
package cron

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/modules/account"
	"dominion/internal/sys/names"
	"dominion/internal/sys/place"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "cron",
	Doc: "Lists cron jobs. For systemd timers, use service.list with pattern=*.timer. A crontab, line or script " +
		"that cron would ignore is listed as a problem, not as a job. On Debian and its derivatives, the module " +
		"applies the rules of Debian's cron, where one invalid line disables its whole crontab. On other machines " +
		"it applies the rules of cronie. It does not consider the options of the cron daemon, SELinux labels, or " +
		"PAM rules other than the expiry of an account.",
	Methods: []module.Method{
		module.Func("list", "Lists the jobs of cron, by file.", module.Read, here.list, module.MethodOptions{}),
	},
}

const (
	maxJobs    = 2000    // in one answer
	maxCommand = 200     // bytes of a command, so that maxJobs fit
	maxFile    = 1 << 20 // bytes of a table
	maxFiles   = 10_000  // in one directory
	problems   = 50      // in one answer
)

// ListIn is the input of list.
type ListIn struct {
	User string `json:"user" doc:"only jobs that run as this user" max:"256"`
}

// Jobs is the answer of list.
type Jobs struct {
	Jobs        []Job    `json:"jobs" doc:"the jobs, by file and line; at most 2000"`
	Cut         int      `json:"cut,omitempty" doc:"number of jobs omitted from the list"`
	Problems    []string `json:"problems,omitempty" doc:"each crontab, line or script that cron ignores or that could not be read, with the reason; at most 50"`
	ProblemsCut int      `json:"problems_cut,omitempty" doc:"number of problems omitted from the list"`
}

// Job is a command or script that cron runs.
type Job struct {
	File     string `json:"file" doc:"the crontab, or the script"`
	Line     int    `json:"line,omitempty" doc:"line number in the crontab"`
	User     string `json:"user" doc:"the user that it runs as"`
	Schedule string `json:"schedule" doc:"minute, hour, day, month and weekday, or a word such as @daily; hourly, daily, weekly or monthly for a script in a directory of that name"`
	Command  string `json:"command" doc:"the first 200 bytes of the command, with passwords masked"`
}

// machine locates the tables. Tests use another root.
type machine struct {
	root     string
	admin    int // root's uid
	findUser func(ctx context.Context, env *module.Env, name string) (uid int, ok bool)
}

var here = machine{root: "/", findUser: names.FindUser}

func (m machine) has(file string) bool {
	_, err := os.Lstat(filepath.Join(m.root, file))
	return err == nil
}

func (m machine) list(ctx context.Context, env *module.Env, in ListIn) (Jobs, error) {
	l := &lister{machine: m, env: env, only: in.User, uids: map[string]int{}}
	l.debian = m.has("/etc/debian_version") && !m.has("/usr/sbin/crond")
	l.shadow, _ = account.Machine{Root: m.root}.Secrets() // only root can read it
	if m.has("/etc/crontab") {
		l.table(ctx, "/etc/crontab", "")
	}
	l.dir("/etc/cron.d", func(file, _ string) { l.table(ctx, file, "") })
	for _, d := range []string{debianSpool, "/var/spool/cron", "/var/spool/cron/tabs"} { // Debian, Fedora, SUSE
		l.dir(d, func(file, name string) { l.table(ctx, file, name) })
	}
	for _, every := range []string{"hourly", "daily", "weekly", "monthly"} {
		l.dir("/etc/cron."+every, func(file, _ string) {
			if err := l.checkScript(ctx, file); err != nil {
				l.problem(file, err)
			} else {
				l.add(Job{File: file, User: "root", Schedule: every, Command: file})
			}
		})
	}
	if ctx.Err() != nil {
		return Jobs{}, context.Cause(ctx)
	}
	if len(l.jobs) > 0 && !slices.ContainsFunc(daemons, m.has) {
		l.problem("cron", errors.New("the daemon is not installed, so none of these jobs will run"))
	}
	all := l.jobs
	slices.SortStableFunc(all, func(a, b Job) int { return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line)) })
	return Jobs{Jobs: append([]Job{}, all[:min(len(all), maxJobs)]...), Cut: max(0, len(all)-maxJobs), Problems: l.problems, ProblemsCut: l.problemsCut}, nil
}

type lister struct {
	machine
	dialect
	env         *module.Env
	only        string         // list only this user's jobs; empty: all
	uids        map[string]int // cache of user lookups; -1: no such user
	shadow      map[string]account.Secret
	jobs        []Job
	problems    []string
	problemsCut int
}

func (l *lister) add(j Job) {
	if l.only == "" || j.User == l.only {
		l.jobs = append(l.jobs, j)
	}
}

func (l *lister) problem(file string, err error) {
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case len(l.problems) == problems:
		l.problemsCut++
	default:
		l.problems = append(l.problems, fmt.Sprintf("%s: %v", file, err))
	}
}

// dir calls each for the files of a directory, in name order. It skips hidden files.
func (l *lister) dir(name string, each func(file, base string)) {
	p, err := place.Follow(filepath.Join(l.root, name))
	if err != nil {
		l.problem(name, err)
		return
	}
	defer p.Close()
	root, err := p.Directory()
	if err != nil {
		l.problem(name, err)
		return
	}
	defer root.Close()
	d, err := root.Open(".")
	if err != nil {
		l.problem(name, err)
		return
	}
	defer d.Close()
	entries, err := d.ReadDir(maxFiles)
	if err != nil && !errors.Is(err, io.EOF) {
		l.problem(name, err)
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	for _, e := range entries {
		if e.Type().IsDir() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		each(filepath.Join(name, e.Name()), e.Name())
	}
}

// table adds the jobs of a table. user owns the table; if user is empty, each line names one.
func (l *lister) table(ctx context.Context, file, user string) {
	if err := l.checkTable(ctx, file, user); err != nil {
		l.problem(file, fmt.Errorf("%w; cron ignores this crontab", err))
		return
	}
	text, err := l.read(ctx, file)
	if err != nil {
		l.problem(file, err)
		return
	}
	before, n := len(l.jobs), 0
	for line := range strings.Lines(text) {
		n++
		j, ok, err := l.parseLine(line, user)
		if ok {
			err = l.checkUser(ctx, j.User)
		}
		switch {
		case err == nil && ok:
			j.File, j.Line = file, n
			l.add(j)
		case err == nil:
		case errors.Is(err, errNever):
			l.problem(fmt.Sprintf("%s:%d", file, n), err)
		case l.debian:
			l.problem(fmt.Sprintf("%s:%d", file, n), fmt.Errorf("%w; cron ignores the whole crontab", err))
			l.jobs = l.jobs[:before]
			return
		default:
			l.problem(fmt.Sprintf("%s:%d", file, n), fmt.Errorf("%w; cron ignores the line", err))
		}
	}
}

func (l *lister) read(ctx context.Context, file string) (string, error) {
	f, _, err := place.OpenShown(ctx, filepath.Join(l.root, file))
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(b) > maxFile {
		err = fmt.Errorf("the file is larger than %d bytes", maxFile)
	}
	return string(b), err
}
