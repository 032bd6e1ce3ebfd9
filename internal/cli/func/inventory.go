package funccmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/funccall"
	"dominion/internal/func/funcd"
	"dominion/internal/text/lazyregexp"
	"dominion/module"
)

const funcInventory = "func-inventory"

const inventoryWidth = 4 // methods called concurrently, each on all machines

// inventory is one run of func-inventory.
type inventory struct {
	*funcTool
	spec, methods, modules string
	tree                   string
	noGit, verbose         bool
	format                 funccall.Format

	root *os.Root
	has  map[string][]string // the methods of each machine that answered
}

func (a *app) inventoryRoot() *cobra.Command {
	var xml, json bool
	v := &inventory{funcTool: &funcTool{a: a, name: funcInventory, timeout: ownTimeout}, format: funccall.Pretty}
	cmd := a.toolRoot(&cobra.Command{
		Use:   funcInventory,
		Short: "Save the machines' inventory, with its history",
		Long: `Call methods without arguments on all machines, write each answer to
TREE/HOST/MODULE/METHOD, and commit the changes with git.

Only methods that change nothing are called. The files of machines and methods
that no longer exist are deleted. If a machine does not answer, its files are
kept and it is named on standard error; the exit status is then 3.

TREE must be new, empty, or an existing inventory of Func.`,
		Example: `  # Update the whole inventory
  func-inventory
  # Save two modules of the web servers as JSON
  func-inventory -s 'web*' -M rpms,service -t /srv/inventory --json`,
		Args: cli.Args(0, 0, "options only"),
	})
	a.EndpointFlags(cmd)
	cmd.RunE = a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
		switch {
		case xml:
			v.format = funccall.XML
		case json:
			v.format = funccall.JSON
		}
		v.spec = trimTarget(v.spec)
		return v.run(ctx)
	})
	fl := cmd.Flags()
	fl.BoolVarP(&v.verbose, "verbose", "v", false, "show each step")
	fl.StringVarP(&v.spec, "server-spec", "s", "*", "query the machines that match `TARGET`")
	fl.StringVarP(&v.methods, "methods", "m", "inventory", "`METHODS` to call, separated by commas; all: every method that changes nothing")
	fl.StringVarP(&v.modules, "modules", "M", "all", "only methods of `MODULES`, separated by commas")
	fl.StringVarP(&v.tree, "tree", "t", "/var/lib/func/inventory/", "write the inventory to `DIR`")
	fl.BoolVarP(&v.noGit, "no-git", "n", false, "do not record the history in git")
	fl.BoolVarP(&xml, "xmlrpc", "x", false, "write answers as XML-RPC")
	fl.BoolVarP(&json, "json", "j", false, "write answers as JSON")
	markSelectors(fl, "server-spec")
	cmd.MarkFlagsMutuallyExclusive("xmlrpc", "json")
	return cmd
}

// step prints a line of progress with --verbose.
func (v *inventory) step(format string, words ...any) error {
	if !v.verbose {
		return nil
	}
	return v.a.Text(format+"\n", words...)
}

func (v *inventory) run(ctx context.Context) (err error) {
	if err := v.open(ctx); err != nil {
		return err
	}
	defer v.root.Close()
	if v.conn, err = v.a.Dial(ctx); err != nil {
		return err
	}
	defer v.conn.Close()
	if err := v.scan(ctx); err != nil {
		return err
	}
	if err := v.gather(ctx); err != nil {
		return err
	}
	if err := v.prune(ctx); err != nil {
		return fmt.Errorf("remove the files of machines and methods that no longer exist: %w", err)
	}
	if !v.noGit {
		if err := v.step("- updating git"); err != nil {
			return err
		}
		if err := v.commit(ctx); err != nil {
			return err
		}
	}
	if v.failed {
		return cli.QuietExit(cli.ExitIncomplete)
	}
	return nil
}

// scan asks the machines which methods they have.
func (v *inventory) scan(ctx context.Context) error {
	if err := v.step("- scanning %s", v.spec); err != nil {
		return err
	}
	values, err := v.ask(ctx, v.spec, "system.list_methods")
	if err != nil {
		return err
	}
	v.has = make(map[string][]string)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if funccall.IsError(values[name]) {
			v.failed = true
			v.a.Note("-- connection refused: %s", name)
			continue
		}
		v.has[name] = wordsIn(values[name])
	}
	return nil
}

// methodShape matches the method names that are safe as paths. A machine could name a module .git.
var methodShape = lazyregexp.New(`^[A-Za-z]\w*(\.[A-Za-z]\w*)+$`)

// answerFile returns the file for a method's answer, or false if the method's name is not safe as a path.
func answerFile(machine, method string) (string, bool) {
	if len(method) > call.MaxMethod || !methodShape().MatchString(method) {
		return "", false
	}
	mod, name := moduleOf(method)
	return path.Join(machine, mod, name), true
}

// moduleOf splits MODULE.METHOD at the last dot, since a module's name may contain dots.
func moduleOf(method string) (mod, name string) {
	i := strings.LastIndexByte(method, '.')
	return method[:max(i, 0)], method[i+1:]
}

// gather calls each selected read-only method on all machines that have it.
func (v *inventory) gather(ctx context.Context) error {
	machines := make(map[string][]string) // by method
	for _, name := range slices.Sorted(maps.Keys(v.has)) {
		for _, method := range v.has[name] {
			if v.wants(method) {
				machines[method] = append(machines[method], name)
			}
		}
	}
	schemas, err := v.conn.Schemas(ctx)
	if err != nil {
		return err
	}
	var saving sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(inventoryWidth)
	for _, method := range slices.Sorted(maps.Keys(machines)) {
		if !readOnly(schemas, method) {
			continue
		}
		group.Go(func() error {
			opt, err := v.options(ctx, v.spec)
			if err != nil {
				return err
			}
			opt.Narrow, opt.Among = true, machines[method]
			values, err := v.await(ctx, v.spec, opt, method)
			if c := call.CodeOf(err); c == call.Invalid || c == call.NoMatch { // it needs arguments, or its machines are gone
				return nil
			}
			if err != nil {
				return fmt.Errorf("call %s: %w", method, err)
			}
			saving.Lock()
			defer saving.Unlock()
			return v.save(method, values)
		})
	}
	return group.Wait()
}

// wants reports whether the options name a method.
func (v *inventory) wants(method string) bool {
	mod, name := moduleOf(method)
	among := func(list, name string) bool {
		return list == "all" || slices.Contains(strings.Split(list, ","), name)
	}
	return among(v.methods, name) && among(v.modules, mod)
}

// readOnly reports whether the method with this Func name is known to change nothing.
func readOnly(schemas []module.Schema, name string) bool {
	order, _, err := funcd.Ask(schemas, name, nil, nil)
	i := slices.IndexFunc(schemas, func(s module.Schema) bool { return s.Name == order })
	return err == nil && i >= 0 && schemas[i].Effect == module.Read
}

// save writes the machines' answers to files. A machine that did not answer keeps its file. An error is
// written like any value, but without its trace, which differs on every run.
func (v *inventory) save(method string, values map[string]any) error {
	mod, name := moduleOf(method)
	for _, machine := range slices.Sorted(maps.Keys(values)) {
		if err := v.step("-- %s: running: %s %s", machine, mod, name); err != nil {
			return err
		}
		value := values[machine]
		if funccall.IsError(value) {
			kind, message := funccall.ErrorText(value)
			switch {
			case kind == "exceptions.TypeError": // the method needs arguments
				continue
			case strings.HasPrefix(kind, "socket."):
				v.wrong(machine, kind, method+": "+message)
				continue
			}
			value = []any{"REMOTE_ERROR", kind, message, ""}
		}
		text, ok := value.(string)
		if !ok {
			var err error
			if text, err = v.format.Text(value); err != nil {
				return fmt.Errorf("format the result from %s for method %s: %w", machine, method, err)
			}
			text += "\n"
		}
		file, ok := answerFile(machine, method)
		if !ok {
			v.wrong(machine, "the method name is not a valid file name:", method)
			continue
		}
		err := v.root.MkdirAll(path.Dir(file), 0o700)
		if err == nil {
			err = v.root.WriteFile(file, []byte(text), 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// prune removes the files of machines that are no longer enrolled. For a machine that answered, it removes
// the files of methods that the machine no longer has.
func (v *inventory) prune(ctx context.Context) error {
	opt, err := v.options(ctx, "*")
	if err != nil {
		return err
	}
	c, err := v.conn.Target("*", client.Options{Direct: opt.Direct, Delegate: opt.Delegate})
	if err != nil {
		return err
	}
	known, err := c.Resolve(ctx)
	if err != nil {
		return err
	}
	list, err := fs.ReadDir(v.root.FS(), ".")
	if err != nil {
		return err
	}
	for _, f := range list {
		machine := f.Name()
		if name, err := call.ParseName(machine); err != nil || name != machine || !f.IsDir() {
			continue // not a machine's directory
		}
		if _, found := slices.BinarySearch(known.Names, machine); !found && !slices.Contains(known.Conflicts, machine) {
			err = v.root.RemoveAll(machine)
		} else if methods, answered := v.has[machine]; answered {
			err = v.pruneMachine(machine, methods)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *inventory) pruneMachine(machine string, methods []string) error {
	keep := make(map[string]bool)
	for _, m := range methods {
		if file, ok := answerFile(machine, m); ok {
			keep[file] = true
		}
	}
	files, err := fs.Glob(v.root.FS(), machine+"/*/*")
	if err != nil {
		return err
	}
	for _, file := range files {
		if keep[file] {
			continue
		}
		if err := v.root.RemoveAll(file); err != nil {
			return err
		}
		if err := v.root.Remove(path.Dir(file)); err != nil && !errors.Is(err, fs.ErrExist) { // ErrExist: not empty
			return err
		}
	}
	return nil
}
