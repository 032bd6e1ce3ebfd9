// Package site offers a site's own modules: programs in a directory that describe themselves and are run
// for each call.
//
// A program has two commands. "describe" prints its module.Description. "call METHOD" reads a JSON object
// of arguments from standard input and prints a JSON object; its standard error is shown live. Both exit
// with status 0. Any other status is a failure, and the last line on standard error gives the reason. When
// the program exits or times out, all processes that it started are killed.
//
// A Python file with a class on Func's FuncModule is a module too. A host in the Python package runs it; see
// python.go, and package hosted.
//
// A program runs only if nobody but root or the agent's user can have installed it. They must own the
// file, a link's target, the directory and all directories above it, and nobody else may write to these.
// An unusable program is disabled with a reason; the others are still offered.
package site

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"os"
	"sync"
	"time"

	"dominion/internal/modules/hosted"
	"dominion/internal/sys/process"
	"dominion/module"
)

// Names returns the names of the programs in a directory. It runs none of them.
func Names(dir string) (names []string) {
	list, _ := os.ReadDir(dir) // Most machines have no such directory.
	for _, f := range list {
		names = append(names, f.Name())
	}
	for _, f := range findPython(dir) {
		usual, other := hosted.ModuleNames(f.module)
		names = append(names, usual, other)
	}
	return names
}

// DefaultDir is the default directory of a site's modules.
const DefaultDir = "/etc/dominion/modules.d"

// Limits.
const (
	DefaultMemory = 512 << 20 // bytes of private memory per process
	maxFiles      = 256       // files in the directory
	maxSchemas    = 160 << 10 // bytes of the schemas of all modules together
	describeTime  = 5 * time.Second
	describeWidth = 4 // concurrent describe commands
)

// Options configure a Set.
type Options struct {
	Dir string // absolute; empty: DefaultDir
	// Push lets module.install and module.remove change the modules in Dir.
	Push bool
	// Guest prevents the cleanup of Dir, because another process also uses it and may be installing a
	// module.
	Guest bool
	// Taken reports whether a built-in module or method has this name; nil: none has.
	Taken func(name string) bool
	// FuncModules has the names of the methods of each module of Func that is built in.
	FuncModules map[string][]string
	// CallFunc runs one of those methods for a site's Func module. It is required with FuncModules.
	CallFunc FuncCaller
	// Memory limits the private memory of each process of a program, in bytes; zero: DefaultMemory.
	Memory uint64
	// OnChange is called when Run finds a change, and by module.install and module.remove before they
	// answer. It should return once the change has been announced. It may be called concurrently, and may
	// be nil.
	OnChange func(ctx context.Context)
	Runner   *process.Runner // nil: process.System
	Log      *slog.Logger    // nil: silent
}

// Set holds a machine's site modules. It is safe for concurrent use.
type Set struct {
	dir    string
	push   bool
	taken  func(name string) bool
	memory uint64
	runner process.Runner
	log    *slog.Logger
	wait   time.Duration // timeout of describe

	funcModules map[string][]string
	callFunc    FuncCaller
	wrapperKey  string // wrapperKey tells the host from a program that has inherited its pipes.

	onChange func(ctx context.Context) // never nil
	wake     chan struct{}             // capacity 1; asks Run to call onChange

	loading sync.Mutex // held while the directory is read or changed
	tidied  bool       // guarded by loading
	helpers []*entry   // Python files that turned out not to be modules; guarded by loading

	mu      sync.Mutex
	entries []*entry // sorted by name; replaced, never modified
	whole   string   // why no module can be used; empty: no such problem
}

// New returns a Set that has not read its directory yet.
func New(opt Options) *Set {
	s := &Set{dir: opt.Dir, push: opt.Push, taken: opt.Taken, memory: opt.Memory, runner: process.System, log: opt.Log, onChange: opt.OnChange, wake: make(chan struct{}, 1), wait: describeTime, tidied: opt.Guest}
	s.funcModules = opt.FuncModules
	s.callFunc = opt.CallFunc
	s.wrapperKey = rand.Text()
	s.dir = cmp.Or(s.dir, DefaultDir)
	s.memory = cmp.Or(s.memory, DefaultMemory)
	if opt.Runner != nil {
		s.runner = *opt.Runner
	}
	if s.onChange == nil {
		s.onChange = func(context.Context) {}
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	return s
}

// entry is an immutable snapshot of one file in the directory.
type entry struct {
	name        string      // of the module; for a program also of the file
	file        string      // relative to the directory
	python      *funcModule // nil: a program
	found       identity
	digest      string // sha256:… of the file; empty: not read
	description module.Description
	reason      string // why it is disabled; empty: enabled
}

func (s *Set) all() []*entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries
}

// find returns the entry of a file, or nil.
func (s *Set) find(file string) *entry {
	for _, e := range s.all() {
		if e.file == file {
			return e
		}
	}
	return nil
}

// Modules returns the enabled modules, sorted by name.
func (s *Set) Modules() []module.Module {
	var out []module.Module
	for _, e := range s.all() {
		if e.reason == "" {
			out = append(out, e.description.Module(func(method string) module.RawFunc { return s.call(e, method) }))
		}
	}
	return out
}

// Offer lists the callable methods and the disabled modules.
func (s *Set) Offer() module.Offer {
	var o module.Offer
	table, err := module.NewTable(s.Modules())
	if err == nil { // each module was validated when it was read
		o.Methods = table.Schemas()
	}
	s.mu.Lock()
	whole := s.whole
	s.mu.Unlock()
	if whole != "" {
		o.Disabled = append(o.Disabled, module.Disabled{Name: "*", Reason: short(whole)})
	}
	for _, e := range s.all() {
		if e.reason != "" && len(o.Disabled) < module.MaxDisabled {
			o.Disabled = append(o.Disabled, module.Disabled{Name: e.name, Reason: short(e.reason)})
		}
	}
	return o
}
