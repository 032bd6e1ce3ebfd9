package site

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/internal/modules/hosted"
	"dominion/internal/sys/process"
	"dominion/internal/text/lazyregexp"
)

// Limits of the search for Python files.
const (
	maxPackages   = 8       // packages within packages
	maxSourceText = 1 << 20 // bytes of a file that are searched for a class
)

// source is a Python file in the directory, or in a package below it.
type source struct {
	file     string // relative to the directory
	module   string // its name for Func, such as site.rack
	found    identity
	unsafe   error // why it may not run
	isModule bool  // its text suggests a Func module
}

// sources are all Python files at one moment. A module may import any of them.
type sources struct {
	dir   string
	files []source
	sum   [sha256.Size]byte // of their identities
}

// walkPackages visits the entries of the directory below, and of the Python packages in it.
func walkPackages(dir, below string, visit func(file string, f os.DirEntry)) {
	list, _ := os.ReadDir(filepath.Join(dir, below)) // An unreadable directory has no modules.
	for _, f := range list {
		if strings.Contains(strings.TrimSuffix(f.Name(), ".py"), ".") || f.Name() == "__pycache__" {
			continue
		}
		file := filepath.Join(below, f.Name())
		visit(file, f)
		if f.IsDir() && strings.Count(file, "/") < maxPackages {
			if _, err := os.Lstat(filepath.Join(dir, file, "__init__.py")); err == nil {
				walkPackages(dir, file, visit)
			}
		}
	}
}

// findPython returns the names of the Python files in a directory.
func findPython(dir string) (files []source) {
	walkPackages(dir, "", func(file string, f os.DirEntry) {
		name, ok := strings.CutSuffix(file, ".py")
		if ok && !f.IsDir() && name != "" && name != "__init__" {
			name = strings.ReplaceAll(strings.TrimSuffix(name, "/__init__"), "/", ".")
			files = append(files, source{file: file, module: name})
		}
	})
	return files
}

// checkSources finds the Python files, and checks owner and mode of each. It reads none.
func checkSources(dir string) *sources {
	all := &sources{dir: dir, files: findPython(dir)}
	h := sha256.New()
	for i := range all.files {
		f := &all.files[i]
		path := filepath.Join(dir, f.file)
		// The directory of a link counts as well as that of its target.
		if f.unsafe = process.SafeDir(filepath.Dir(path)); f.unsafe == nil {
			f.found, f.unsafe = identifyBelow(dir, path, process.SafeSource)
		}
		fmt.Fprintln(h, f.file, f.found, f.unsafe)
	}
	h.Sum(all.sum[:0])
	return all
}

// identify returns the identity of a file, which changes with any of the others.
func (all *sources) identify(file string) (identity, error) {
	i := slices.IndexFunc(all.files, func(f source) bool { return f.file == file })
	if i < 0 {
		return identity{}, fs.ErrNotExist
	}
	found := all.files[i].found
	found.neighbours = all.sum
	return found, all.files[i].unsafe
}

// module returns a file if it may be a Func module, or else nil.
func (all *sources) module(file string) *source {
	i := slices.IndexFunc(all.files, func(f source) bool { return f.file == file && f.isModule })
	if i < 0 {
		return nil
	}
	return &all.files[i]
}

var (
	importLine = lazyregexp.New(`(?m)^[ \t]*(?:from|import)[ \t].*`)
	pythonWord = lazyregexp.New(`\w+`)
)

// markModules marks the files that mention Func, and those with a class that import a marked file or one of
// Func's built-in modules. Other Python files are never run, unless a module imports them.
func (all *sources) markModules(builtIn map[string][]string) {
	imports := make([][]string, len(all.files))
	for i := range all.files {
		f := &all.files[i]
		text := readSource(filepath.Join(all.dir, f.file))
		f.isModule = hosted.MentionsFunc(text)
		if len(hosted.Classes(text)) > 0 || filepath.Base(f.file) == "__init__.py" {
			for _, line := range importLine().FindAllString(string(text), -1) {
				words := pythonWord().FindAllString(line, -1)
				imports[i] = append(imports[i], words...)
				importsBuiltIn := len(words) > 1 && builtIn[words[1]] != nil
				f.isModule = f.isModule || importsBuiltIn
			}
		}
	}
	marked := make(map[string]bool) // by the last part of the name
	for more := true; more; {
		more = false
		for i := range all.files {
			f := &all.files[i]
			f.isModule = f.isModule || slices.ContainsFunc(imports[i], func(word string) bool { return marked[word] })
			if base := f.module[strings.LastIndexByte(f.module, '.')+1:]; f.isModule && !marked[base] {
				marked[base], more = true, true
			}
		}
	}
}

// readSource returns the start of a regular file, or nil.
func readSource(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxSourceText)) // The part that was read still tells.
	return text
}

// HasFuncModules reports whether the directory seems to have a Func module. It runs none.
func (s *Set) HasFuncModules() bool {
	return slices.ContainsFunc(findPython(s.dir), func(f source) bool {
		return hosted.MentionsFunc(readSource(filepath.Join(s.dir, f.file)))
	})
}

// addFuncModules adds the files of Func modules to the names of possible programs, and takes out the files that are
// only there to be imported. If no module can be used, whole is the reason.
func (s *Set) addFuncModules(programs []string) (python *sources, files []string, whole string) {
	python = checkSources(s.dir)
	python.markModules(s.funcModules)
	for _, f := range python.files {
		if f.isModule {
			files = append(files, f.file)
		}
	}
	if len(files) > 0 {
		programs = slices.DeleteFunc(programs, func(name string) bool {
			if !slices.Contains([]string{".py", ".pyc", ".pyo"}, filepath.Ext(name)) {
				return false
			}
			// An executable file was meant as a program, and its owner needs to hear about its name.
			info, err := os.Stat(filepath.Join(s.dir, name))
			return python.module(name) != nil || err == nil && info.Mode()&0o111 == 0
		})
	}
	if files = append(programs, files...); len(files) > maxFiles {
		return python, nil, fmt.Sprintf("too many files: %d (the limit is %d)", len(files), maxFiles)
	}
	return python, files, ""
}
