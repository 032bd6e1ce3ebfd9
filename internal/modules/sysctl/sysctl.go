// Package sysctl is the module for the kernel parameters below /proc/sys.
//
// Names are as in sysctl(8). Their parts are separated by dots, or by slashes if a part contains a dot:
// net.ipv4.ip_forward, net/ipv4/conf/eth0.100/forwarding. Persistent values go into a dedicated file that
// the machine reads at boot (sysctl.d(5)).
package sysctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/module"
)

// Limits.
const (
	maxValue   = 4096
	maxAnswer  = 700 << 10
	maxEntries = 100_000 // visited by one call of list
	maxDepth   = 16
)

// Module is the module's method table.
var Module = module.Module{
	Name: "sysctl",
	Doc: "Reads and sets kernel parameters. Names are those of sysctl(8): net.ipv4.ip_forward, or with slashes if a part has a dot, as in net/ipv4/conf/eth0.100/forwarding. " +
		"Persistent values are kept in " + KeptFile + ".",
	Methods: []module.Method{
		module.Func("get", "Returns the values of parameters.", module.Read, system.get, module.MethodOptions{}),
		module.Func("list", "Lists parameters and their values.", module.Read, system.list, module.MethodOptions{}),
		module.Func("set", "Sets a parameter.", module.Change, system.set, module.MethodOptions{}),
		module.Func("forget", "Removes a value from the file of persistent values. "+
			"The current value stays, and other files may still set one at boot.",
			module.Change, system.forget, module.MethodOptions{}),
	},
}

// KeptFile is read after the other files in its directory. They include 99-sysctl.conf, which is often a
// link to /etc/sysctl.conf.
const KeptFile = "/etc/sysctl.d/99-zz-dominion.conf"

// kernel locates the parameters and the file of persistent values.
type kernel struct {
	proc, kept string
}

// system is the real kernel. Tests use their own files.
var system = kernel{proc: "/proc/sys", kept: KeptFile}

// Parameter is a kernel parameter with its value.
type Parameter struct {
	Name  string `json:"name" doc:"its name"`
	Value string `json:"value" doc:"its value, at most 4096 bytes"`
}

// Values is the answer of get and list.
type Values struct {
	Parameters []Parameter `json:"parameters" doc:"the parameters"`
	More       bool        `json:"more,omitempty" doc:"true if the list is incomplete, because the result would have been too large"`
}

type getIn struct {
	Names []string `json:"names" doc:"their names" required:"true" min:"1" max:"500" unit:"names"`
}

// file converts a name to a path below /proc/sys, and to the canonical name that answers use.
func file(name string) (file, shown string, err error) {
	file = name
	if dot, slash := strings.IndexByte(name, '.'), strings.IndexByte(name, '/'); dot >= 0 && (slash < 0 || dot < slash) {
		file = strings.NewReplacer(".", "/", "/", ".").Replace(name) // as sysctl(8) does
	}
	for part := range strings.SplitSeq(file, "/") {
		if part == "" || part == "." || part == ".." || strings.ContainsAny(part, "\x00\n=# \t") {
			return "", "", call.Errorf(call.Invalid, "%.100q is not a valid kernel parameter name; expected a name "+
				"such as net.ipv4.ip_forward", name)
		}
	}
	return file, show(file), nil
}

// show returns the parameter name for a path below /proc/sys.
func show(file string) string {
	if strings.Contains(file, ".") {
		return file
	}
	return strings.ReplaceAll(file, "/", ".")
}

func (k kernel) get(_ context.Context, _ *module.Env, in getIn) (Values, error) {
	root, err := os.OpenRoot(k.proc)
	if err != nil {
		return Values{}, err
	}
	defer root.Close()
	out := Values{Parameters: []Parameter{}}
	size := 0
	for _, name := range in.Names {
		file, shown, err := file(name)
		if err != nil {
			return Values{}, err
		}
		value, err := read(root, file)
		if err != nil {
			return Values{}, fault(shown, err)
		}
		if size += 40 + 6*(len(shown)+len(value)); size > maxAnswer {
			out.More = true
			break
		}
		out.Parameters = append(out.Parameters, Parameter{shown, value})
	}
	return out, nil
}

// fault explains an error from reading or writing a parameter.
func fault(name string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return call.Errorf(call.Failed, "this kernel has no parameter %q", name)
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	if errors.Is(err, syscall.EINVAL) {
		return call.Errorf(call.Failed, "the kernel rejected the value for %s: %v", name, err)
	}
	return fmt.Errorf("parameter %s: %w", name, err)
}

// read returns a value, which may have several lines. It drops the final line feed.
func read(root *os.Root, file string) (string, error) {
	f, err := root.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", errors.New("it is a directory of parameters, not a single parameter")
	}
	b, err := io.ReadAll(io.LimitReader(f, maxValue))
	if err != nil {
		return "", err
	}
	return strings.TrimSuffix(strings.ToValidUTF8(string(b), "\ufffd"), "\n"), nil
}

type listIn struct {
	Match string `json:"match" doc:"only names that match this glob, with * and ?. A name without wildcards, such as net.ipv4, also matches all parameters below it" max:"255"`
}

func (k kernel) list(ctx context.Context, _ *module.Env, in listIn) (Values, error) {
	root, err := os.OpenRoot(k.proc)
	if err != nil {
		return Values{}, err
	}
	defer root.Close()
	w := lister{ctx: ctx, root: root, match: in.Match, out: Values{Parameters: []Parameter{}}}
	if _, err := path.Match(flat(in.Match), ""); err != nil {
		return Values{}, call.Errorf(call.Invalid, "match %.100q: %v", in.Match, err)
	}
	if err := w.directory(".", 0); err != nil {
		return Values{}, err
	}
	return w.out, nil
}

type lister struct {
	ctx        context.Context //nolint:containedctx // it lives as long as one call
	root       *os.Root
	match      string
	out        Values
	seen, size int
}

func (w *lister) directory(dir string, depth int) error {
	f, err := w.root.Open(dir)
	if err != nil {
		return err
	}
	entries, err := f.ReadDir(-1)
	f.Close()
	if err != nil {
		return err
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, e := range entries {
		if err := context.Cause(w.ctx); err != nil {
			return err
		}
		if w.seen++; w.seen > maxEntries || w.out.More {
			w.out.More = true
			return nil
		}
		file := path.Join(dir, e.Name())
		switch {
		case e.IsDir() && depth < maxDepth:
			err := w.directory(file, depth+1)
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
				return err
			}
		case e.Type().IsRegular() && w.wanted(file):
			w.add(file)
		}
	}
	return nil
}

// wanted reports whether a file matches the pattern. It treats slashes as dots, so that * matches both.
func (w *lister) wanted(file string) bool {
	if w.match == "" {
		return true
	}
	name, match := flat(file), flat(w.match)
	if ok, _ := path.Match(match, name); ok {
		return true
	}
	return !strings.ContainsAny(match, "*?[") && strings.HasPrefix(name, match+".")
}

func flat(name string) string { return strings.ReplaceAll(name, "/", ".") }

// add adds a parameter. It skips an unreadable one, such as a write-only parameter.
func (w *lister) add(file string) {
	value, err := read(w.root, file)
	if err != nil {
		return
	}
	p := Parameter{show(file), value}
	if w.size += 40 + 6*(len(p.Name)+len(p.Value)); w.size > maxAnswer {
		w.out.More = true
		return
	}
	w.out.Parameters = append(w.out.Parameters, p)
}
