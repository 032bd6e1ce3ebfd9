package command

import (
	"cmp"
	"context"
	"maps"
	"strings"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/login"
	"dominion/internal/sys/process"
	"dominion/internal/work/callargs"
	"dominion/internal/work/printed"
	"dominion/module"
)

// system runs the programs. Tests use shorter grace periods.
var system = runner{process.System}

type runner struct{ process.Runner }

func (t runner) run(ctx context.Context, env *module.Env, argv []string, opt callargs.Options) (printed.Result, error) {
	if err := context.Cause(ctx); err != nil { // before any slow lookup
		return printed.Result{}, process.NotStarted(err)
	}
	if err := nextstart.RefuseCommand(ctx, argv); err != nil {
		return printed.Result{}, err
	}
	c, err := prepare(ctx, env, argv, opt)
	if err != nil {
		return printed.Result{}, err
	}
	stdout, stderr := newSpoolWriter(ctx, c.Stdout), newSpoolWriter(ctx, c.Stderr)
	defer stdout.discard()
	defer stderr.discard()
	c.Stdout, c.Stderr = stdout, stderr
	ends := keepEnds(&c)
	r, err := t.Run(ctx, c)
	if r == nil {
		return printed.Result{}, err
	}
	res := printed.Result{Exit: r.Exit, Signal: r.Signal}
	res.Stdout, res.StdoutBase64, res.StdoutCut = text(&r.Stdout)
	res.Stderr, res.StderrBase64, res.StderrCut = text(&r.Stderr)
	res.StdoutSum = r.Stdout.WholeSum()
	res.StderrSum = r.Stderr.WholeSum()
	ends.addTo(&res)
	stdout.keep(env.Job, res.StdoutSum)
	stderr.keep(env.Job, res.StderrSum)
	return res, err
}

func prepare(ctx context.Context, env *module.Env, argv []string, opt callargs.Options) (process.Command, error) {
	for _, s := range append([]string{opt.Dir}, argv...) {
		if strings.ContainsRune(s, 0) {
			return process.Command{}, call.Errorf(call.Invalid, "%.60q contains a NUL byte", s)
		}
	}
	who, err := findAccount(ctx, opt.User)
	if err != nil {
		return process.Command{}, err
	}
	var settings *login.Settings
	if opt.Login {
		if settings, err = who.loginSettings(ctx); err != nil {
			return process.Command{}, err
		}
		maps.Copy(settings.Env, opt.Env)
		opt.Env = settings.Env
	}
	vars, path, err := environment(who, env.Machine, opt.Env)
	if err != nil {
		return process.Command{}, err
	}
	var file string
	dir := cmp.Or(opt.Dir, who.home, "/")
	err = who.withRights(func() (err error) {
		if err = directory(dir); err != nil && opt.Dir != "" {
			return err
		}
		if err != nil {
			dir = "/"
			if settings != nil {
				settings.Warning = call.DetailOf(err) + "; the program starts in /"
			}
		}
		file, err = lookPath(argv[0], dir, path)
		return err
	})
	if err != nil {
		return process.Command{}, err
	}
	return process.Command{
		Path: file, Args: argv, Env: vars, Dir: dir, Credential: who.credential, Stdin: opt.Stdin, Login: settings,
		Stdout: env.Stdout, Stderr: env.Stderr, KeepStdout: keepStdout, KeepStderr: keepStderr, Job: env.Job, DiscardLater: true,
	}, nil
}
