// Package check is the module that runs Nagios-compatible plugins and parses their output.
//
// A plugin reports a state by its exit status, 0 to 3, and by one line of text. Figures may follow the
// text after a "|" (see monitoring-plugins.org/doc/guidelines.html).
package check

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"dominion/call"
	"dominion/internal/modules/command"
	"dominion/internal/sys/process"
	"dominion/internal/text/lazyregexp"
	"dominion/module"
)

// The directories in which distributions put plugins.
const (
	DefaultDir = "/usr/lib/nagios/plugins"   // Debian uses this one.
	Lib64Dir   = "/usr/lib64/nagios/plugins" // RHEL uses this one.
)

const (
	maxPlugins = 1000
	keepOutput = 64 << 10 // bytes of stdout as JSON; the same again for stderr
)

// Plugins are the programs of one directory. The zero value has none.
type Plugins struct {
	Dir      string   // absolute
	Fallback string   // This directory is used while Dir is missing or empty.
	User     string   // Plugins run as this user. Empty means the agent's user, but for an order never root.
	Allowed  *Allowed // It limits orders, but not Run. Nil allows everything.
}

// Allowed lists what orders may run.
type Allowed struct {
	Plugins  []string   // These may have any arguments.
	Commands [][]string // Each has a plugin and exactly its arguments.
}

func (a *Allowed) has(plugin string, args []string) bool {
	return a == nil || slices.Contains(a.Plugins, plugin) || slices.ContainsFunc(a.Commands, func(line []string) bool {
		return line[0] == plugin && slices.Equal(line[1:], args)
	})
}

// located returns p with the directory that has the plugins now. They may be installed while the agent runs.
func (p Plugins) located() Plugins {
	if p.Fallback == "" {
		return p
	}
	if _, err := os.Stat(p.Fallback); err == nil {
		if files, _ := os.ReadDir(p.Dir); len(files) == 0 {
			p.Dir = p.Fallback
		}
	}
	return p
}

// Module returns the module's method table.
func (p Plugins) Module() module.Module {
	return module.Module{
		Name: "check", Missing: p.lacks,
		Doc: "Runs plugins for Nagios, Icinga and similar systems. In minion.yaml, the key checks_dir names the " +
			"directory of the plugins. The key checks sets the user that they run as, and limits which plugins orders " +
			"may run.",
		Methods: []module.Method{
			// A plugin may write files that its arguments name.
			module.Func("run",
				"Runs a plugin without a shell, by default as the user nobody. The call succeeds even if the "+
					"plugin reports a problem.",
				module.Change, p.run, module.MethodOptions{}),
			module.Func("list", "Lists the plugins.", module.Read, p.list, module.MethodOptions{}),
		},
	}
}

// NameShape matches a valid plugin name. It rules out paths.
var NameShape = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_.+-]{0,127}$`)

type runIn struct {
	Plugin string   `json:"plugin" doc:"the plugin's name, such as check_load" required:"true" pattern:"[A-Za-z0-9_][A-Za-z0-9_.+-]{0,127}"`
	Args   []string `json:"args" doc:"its arguments" max:"1024"`
}

type listIn struct{}

// List is the answer of list.
type List struct {
	Dir     string   `json:"dir" doc:"the directory of the plugins"`
	Plugins []string `json:"plugins" doc:"their names; at most 1000"`
}

func (p Plugins) list(_ context.Context, _ *module.Env, _ listIn) (List, error) {
	p = p.located()
	dir, err := os.Open(p.Dir)
	if err != nil {
		return List{}, p.missing(err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return List{}, fmt.Errorf("read %s: %w", p.Dir, err)
	}
	slices.Sort(names)
	out := List{Dir: p.Dir, Plugins: []string{}}
	for _, name := range names {
		if _, err := p.find(name); err == nil && len(out.Plugins) < maxPlugins {
			out.Plugins = append(out.Plugins, name)
		}
	}
	return out, nil
}

// missing explains why the directory cannot be read.
func (p Plugins) missing(err error) error {
	if why := p.lacks(); why != "" {
		return call.Errorf(call.Failed, "%s", why)
	}
	return err
}

// lacks implements Module.Missing.
func (p Plugins) lacks() string {
	if _, err := os.Stat(p.located().Dir); !errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return fmt.Sprintf("the plugin directory %s does not exist on this machine; install plugins (on Debian "+
		"monitoring-plugins-basic), or set checks_dir in its minion.yaml", p.Dir)
}

// find returns the file of a plugin.
func (p Plugins) find(name string) (string, error) {
	if !NameShape().MatchString(name) {
		return "", call.Errorf(call.Invalid, "%q is not a valid plugin name", name)
	}
	file := filepath.Join(p.Dir, name)
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, err := os.Stat(p.Dir); err != nil {
			return "", p.missing(err)
		}
		return "", call.Errorf(call.Failed, "plugin %s not found in %s; check.list shows the plugins", name, p.Dir)
	case err != nil:
		return "", err
	case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return "", call.Errorf(call.Failed, "%s is not an executable file", file)
	}
	return file, nil
}

func (p Plugins) run(ctx context.Context, env *module.Env, in runIn) (Answer, error) {
	if !p.Allowed.has(in.Plugin, in.Args) {
		return Answer{}, call.Errorf(call.Denied,
			"this machine does not allow %s with these arguments; see the checks setting in its minion.yaml", in.Plugin)
	}
	if p.User == "" && os.Geteuid() == 0 { // Some plugins run any program that their arguments name.
		p.User = "nobody"
	}
	return p.Run(ctx, env, in.Plugin, in.Args)
}

// Run runs a plugin to completion. It returns an error only if there is no answer.
func (p Plugins) Run(ctx context.Context, env *module.Env, name string, args []string) (Answer, error) {
	file, err := p.located().find(name)
	if err != nil {
		return Answer{}, err
	}
	real, err := filepath.EvalSymlinks(file) // some plugins are symbolic links and depend on argv[0]
	if err == nil {
		_, err = process.SafeFile(real)
	}
	if err != nil {
		return Answer{}, call.Errorf(call.Failed, "cannot run plugin %s: %v", name, err)
	}
	c := process.Tool(env, real, args...)
	c.Args[0] = file
	if p.User != "" {
		if err := command.RunAs(ctx, &c, p.User); err != nil {
			return Answer{}, call.Errorf(call.Failed, "cannot run plugin %s as the user %s: %s; set checks.user "+
				"in minion.yaml", name, p.User, call.DetailOf(err))
		}
	}
	c.KeepStdout, c.KeepStderr, c.Whole = keepOutput, keepOutput, true
	r, err := process.System.Run(ctx, c)
	if _, ended := errors.AsType[*process.ExitError](err); err != nil && !ended {
		return Answer{}, fmt.Errorf("%s: %w", name, err)
	}
	a := Answer{Exit: r.Exit, Signal: r.Signal, Stdout: r.Stdout.Bytes(), Stderr: r.Stderr.Bytes()}
	a.read()
	return a, nil
}
