package site

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/modules/hosted"
	"dominion/internal/sys/process"
	"dominion/module"
)

// pythonPatience multiplies the time that a program has to describe itself, because large libraries load slowly.
const pythonPatience = 4

// funcModule is what the host needs to run a site's Func module.
type funcModule struct {
	name    string // for Func
	sources *sources
	methods []hostMethod // in the order of the description's
	helper  bool         // the file has no class on FuncModule
	warning string       // warning names a likely mistake, or is empty.
}

// hostRequest and hostAnswer are the messages that the Python package func.minion.host describes.
type hostRequest struct {
	Module    string                     `json:"module"`
	Files     map[string]string          `json:"files"`
	Unsafe    map[string]string          `json:"unsafe"`
	Method    string                     `json:"method,omitempty"`
	Arguments map[string]json.RawMessage `json:"arguments,omitempty"`
	BuiltIn   map[string][]string        `json:"built_in"`
	Key       string                     `json:"key"`
}

type hostAnswer struct {
	Problem string            `json:"problem"`
	Warning string            `json:"warning"`
	Helper  bool              `json:"helper"`
	Module  hostModule        `json:"module"`
	Value   json.RawMessage   `json:"value"`
	Raised  *hosted.Exception `json:"raised"`
}

// lookAtFuncModule returns the entry for one Python file. It reuses old if no Python file has changed.
func (s *Set) lookAtFuncModule(ctx context.Context, all *sources, f *source, old *entry, again bool) *entry {
	e := s.newFuncEntry(all, f.file, f.module)
	var err error
	if e.found, err = all.identify(f.file); err == nil {
		if old != nil && old.found == e.found && (old.reason == "" || !again) {
			return old
		}
		e.digest, err = digestOf(e.found.path)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", f.file, err)
	} else {
		err = s.describeFuncModule(ctx, e)
	}
	if err != nil {
		e.reason = short(err.Error())
	}
	return e
}

func (s *Set) newFuncEntry(all *sources, file, funcName string) *entry {
	name, other := hosted.ModuleNames(funcName)
	if s.nameTaken(name) != "" || !nameShape().MatchString(name) {
		name = other
	}
	return &entry{name: name, file: file, python: &funcModule{name: funcName, sources: all}}
}

// describeFuncDraft returns the entry of a pushed Func module, which replaces old.
func (s *Set) describeFuncDraft(ctx context.Context, draft, name string, old *entry) (*entry, error) {
	f := source{file: name + ".py", module: name, found: identity{path: draft}}
	if old.python != nil {
		f.file, f.module = old.file, old.python.name
	}
	all := checkSources(s.dir)
	all.files = append(slices.DeleteFunc(all.files, func(o source) bool { return o.file == f.file }), f)
	e := s.newFuncEntry(all, f.file, f.module)
	if err := s.describeFuncModule(ctx, e); err != nil {
		return nil, err
	}
	if e.python.helper {
		return nil, errors.New("the file defines no subclass of FuncModule; to install a helper file that modules " +
			"import, use dominion copy")
	}
	return e, nil
}

// describeFuncModule fills an entry with the host's description of its module.
func (s *Set) describeFuncModule(ctx context.Context, e *entry) error {
	if _, isBuiltIn := s.funcModules[e.python.name]; isBuiltIn {
		return fmt.Errorf("the Func module %s is built into the agent; rename %s to use it", e.python.name, e.file)
	}
	p, err := s.hostProgram(e.python, hostRequest{})
	if err != nil {
		return err
	}
	timeout := fmt.Errorf("%s did not load within %s", e.file, s.wait*pythonPatience)
	ctx, stop := context.WithTimeoutCause(ctx, s.wait*pythonPatience,
		&call.Error{Code: call.Cancelled, Detail: timeout.Error()})
	defer stop()
	p.most, p.env = module.MaxOutput, []string{"HOME=/"}
	out, err := s.runHost(ctx, &module.Env{}, p)
	var answer hostAnswer
	switch {
	case err != nil && ctx.Err() != nil:
		return timeout
	case err != nil:
		return explainHost(p, e.file, reasonOf(err))
	case json.Unmarshal(out, &answer) != nil:
		return fmt.Errorf("the Python interpreter exited while loading %s%s", e.file, quoteStart(out))
	case answer.Problem != "":
		return errors.New(answer.Problem)
	case answer.Helper:
		e.python.helper = true
		return nil
	}
	for _, m := range answer.Module.Methods {
		// Func's callers would reach the built-in one, which no machine may redefine.
		if name := e.python.name + "." + m.Name; s.taken != nil && s.taken(name) {
			return fmt.Errorf("the agent already has a built-in method %s; rename your method, or the file %s",
				name, e.file)
		}
	}
	e.python.methods, e.python.warning = answer.Module.Methods, short(answer.Warning)
	e.description, err = answer.Module.describe(e.name, e.python.name)
	return err
}

// explainHost gives the next step if Python cannot find the host.
func explainHost(p program, file string, err error) error {
	if strings.Contains(err.Error(), "No module named") {
		return fmt.Errorf("a Func module needs Dominion's Python package for %s; install python3-dominion or the "+
			"wheel, in the same version as the agent, and reload the agent", p.path)
	}
	return fmt.Errorf("load %s: %w", file, err)
}

// settleFuncModules sets the helpers apart, sorts the modules by name, and disables a Func module whose name an
// earlier entry has.
func settleFuncModules(entries []*entry) (modules, helpers []*entry) {
	first := make(map[string]string)
	for _, e := range entries {
		if e.python != nil && e.python.helper {
			helpers = append(helpers, e)
			continue
		}
		if file, taken := first[e.name]; taken {
			twin := *e
			twin.found = identity{} // The next load looks again, since the other file may be gone.
			twin.reason = short(fmt.Sprintf("%s and %s both define the module %s; rename or remove one",
				file, e.file, e.name))
			e = &twin
		} else {
			first[e.name] = e.file
		}
		modules = append(modules, e)
	}
	slices.SortStableFunc(modules, func(a, b *entry) int { return strings.Compare(a.name, b.name) })
	return modules, helpers
}

// interpreter returns the Python of the virtual environment .venv in the directory, or else the system's.
func (s *Set) interpreter() (string, error) {
	candidates := []string{filepath.Join(s.dir, ".venv/bin/python3")}
	if _, err := os.Lstat(filepath.Join(s.dir, ".venv")); err != nil {
		candidates = []string{"/usr/bin/python3", "/usr/local/bin/python3"}
	}
	for _, path := range candidates {
		real, err := filepath.EvalSymlinks(path)
		if err != nil {
			continue
		}
		_, err = process.SafeFile(real)
		libraries, _ := filepath.Glob(filepath.Join(s.dir, ".venv/lib*/python*/site-packages"))
		for _, dir := range append(libraries, filepath.Dir(path)) {
			err = cmp.Or(err, process.SafeDir(dir))
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", path, err)
		}
		return path, nil
	}
	return "", fmt.Errorf("a Func module needs %s; install Python 3.9 or newer and Dominion's Python package "+
		"(python3-dominion), and reload the agent", candidates[0])
}

// hostProgram returns the invocation of the host for a request about a module.
func (s *Set) hostProgram(m *funcModule, r hostRequest) (program, error) {
	python, err := s.interpreter()
	if err != nil {
		return program{}, err
	}
	r.Module, r.Files, r.Unsafe = m.name, make(map[string]string), make(map[string]string)
	for _, f := range m.sources.files {
		if f.unsafe != nil {
			r.Unsafe[f.module] = fmt.Sprintf("%s: %v", f.file, f.unsafe)
		} else {
			r.Files[f.module] = f.found.path
		}
	}
	r.BuiltIn = s.funcModules
	r.Key = s.wrapperKey
	stdin, err := json.Marshal(r)
	return program{path: python, words: []string{python, "-I", "-Xutf8", "-m", "func.minion.host"}, stdin: stdin}, err
}

// hostCall returns the invocation of the host for a method, with Python's names in place of those of orders.
func (s *Set) hostCall(e *entry, method string, args []byte) (program, error) {
	var given map[string]json.RawMessage
	if err := json.Unmarshal(args, &given); err != nil {
		return program{}, err
	}
	i := slices.IndexFunc(e.description.Methods, func(m module.Schema) bool { return m.Name == method })
	m := e.python.methods[i]
	r := hostRequest{Method: m.Name, Arguments: make(map[string]json.RawMessage)}
	for n, f := range e.description.Methods[i].Fields {
		if v, ok := given[f.Name]; ok {
			r.Arguments[m.Parameters[n].Name] = v
		}
	}
	return s.hostProgram(e.python, r)
}

// resultOf converts the host's answer to that of a method.
func resultOf(name string, out []byte) ([]byte, error) {
	var answer hostAnswer
	err := json.Unmarshal(out, &answer)
	switch {
	case err == nil && answer.Raised != nil:
		return nil, call.Errorf(call.Failed, "%s", answer.Raised.Detail())
	case err != nil || answer.Value == nil:
		return nil, call.Errorf(call.Failed, "module %s: Python exited without a result", name)
	}
	return fmt.Appendf(nil, `{%q:%s}`, hosted.ResultKey, answer.Value), nil
}
