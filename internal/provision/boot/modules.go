package boot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// maxModuleFiles limits the entries below the directory of a kernel's modules.
const maxModuleFiles = 100_000

// moduleFile is one of the files that hold a module.
type moduleFile struct {
	name string // below lib/modules/VERSION/
	host string // on this host, without links
}

// catalog indexes the modules of a kernel, and collects those that go into an initramfs.
type catalog struct {
	root     Root
	version  string
	search   searchOrder
	modprobe []directive
	files    map[string][]moduleFile // by canonical name; depmod's choice is first
	builtin  map[string]string       // canonical name to the path in modules.builtin
	entries  int                     // seen so far

	omit     []string
	taken    map[string]*module
	order    []*module // each after its dependencies
	warnings []string
}

func (c *catalog) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(c.warnings, text) {
		c.warnings = append(c.warnings, text)
	}
}

// path returns the path in the root of a file below the kernel's directory.
func (c *catalog) path(name string) string { return path.Join(modulesDir, c.version, name) }

// readCatalog finds the modules of a kernel. It needs no modules.dep, which unpacked packages lack.
func readCatalog(root Root, version string) (*catalog, error) {
	c := &catalog{root: root, version: version, files: map[string][]moduleFile{}, builtin: map[string]string{}, taken: map[string]*module{}}
	depmod, err := root.directives("depmod.d")
	if err != nil {
		return nil, err
	}
	c.search = newSearchOrder(depmod, version)
	if c.modprobe, err = root.directives("modprobe.d"); err != nil {
		return nil, err
	}
	if err := c.walk(".", nil); err != nil {
		return nil, fmt.Errorf("find the kernel's modules: %w", err)
	}
	if len(c.files) == 0 {
		return nil, fmt.Errorf("find the kernel's modules: none found in %s; also unpack the package that contains "+
			"the modules", root.join(c.path(".")))
	}
	for name, files := range c.files {
		slices.SortStableFunc(files, func(a, b moduleFile) int { return c.search.rank(name, a.name) - c.search.rank(name, b.name) })
	}
	text, err := root.text(c.path("modules.builtin"))
	if err != nil {
		return nil, fmt.Errorf("find the kernel's modules: %w", err)
	}
	for line := range strings.FieldsSeq(text) {
		if name, ok := moduleName(line); ok {
			c.builtin[name] = line
		}
	}
	return c, nil
}

// walk adds the modules below a directory, and follows links. parents holds the directories above it.
func (c *catalog) walk(dir string, parents []string) error {
	entries, err := c.root.list(c.path(dir))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if c.entries++; c.entries > maxModuleFiles {
			return fmt.Errorf("too many files (the limit is %d)", maxModuleFiles)
		}
		file := path.Join(dir, e.Name())
		name, isModule := moduleName(file)
		if !isModule && (e.Type().IsRegular() || slices.Contains(c.search.excluded, e.Name())) {
			continue
		}
		host, info, err := c.root.resolve(c.path(file))
		switch {
		case isMissing(err) && isModule && e.Type()&fs.ModeSymlink != 0:
			c.warn("skipping %s: it links to a file that is not in %s", file, c.root)
		case isMissing(err):
		case err != nil:
			return err
		case info.IsDir() && !slices.Contains(parents, host):
			if err := c.walk(file, append(slices.Clip(parents), host)); err != nil {
				return err
			}
		case isModule && info.Mode().IsRegular():
			c.files[name] = append(c.files[name], moduleFile{file, host})
		}
	}
	return nil
}

// missingModule is the error for a module that the kernel lacks, or that the user omits.
type missingModule struct {
	name    string
	omitted bool
}

func (e missingModule) Error() string {
	if e.omitted {
		return "the module " + e.name + " is required, but --omit-module excludes it"
	}
	return "the module " + e.name + " is required, but is missing from the kernel"
}

// take adds a module and its dependencies.
func (c *catalog) take(ctx context.Context, name string) error {
	if c.taken[name] != nil || c.builtin[name] != "" {
		return nil
	}
	if omitted := slices.Contains(c.omit, name); omitted || c.files[name] == nil {
		return missingModule{name, omitted}
	}
	m, err := c.read(ctx, name)
	if err == nil {
		err = c.checkVersion(m)
	}
	if err != nil {
		return err
	}
	c.taken[name] = m // before its dependencies, which may lead back to it
	if err := c.takeDependencies(ctx, m); err != nil {
		delete(c.taken, name)
		return fmt.Errorf("%s: %w", name, err)
	}
	c.order = append(c.order, m)
	return nil
}

func (c *catalog) takeDependencies(ctx context.Context, m *module) error {
	for _, name := range m.needs {
		if err := c.take(ctx, name); err != nil {
			return err
		}
	}
	for _, d := range c.modprobe {
		if d.words[0] == "softdep" && canonical(d.words[1]) == m.name {
			m.likes = append(m.likes, loadedFirst(d.words[2:])...)
		}
	}
	for _, name := range m.likes {
		err := c.take(ctx, name)
		if err == nil {
			m.need(name)
		} else if _, missing := errors.AsType[missingModule](err); !missing {
			return err
		}
	}
	return nil
}

// read returns a module, decompressed.
func (c *catalog) read(ctx context.Context, name string) (*module, error) {
	f := c.files[name][0]
	b, err := readCompressed(ctx, f.host, f.name)
	if err != nil {
		return nil, err
	}
	m, err := parseModule(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", f.host, err)
	}
	m.name, m.file = name, f.name[:strings.LastIndex(f.name, ".ko")]+".ko"
	if !plainLine(m.file) || strings.ContainsAny(m.file, ":#") { // modules.dep has no quoting
		m.file = "extra/" + name + ".ko"
	}
	return m, nil
}

// checkVersion compares the kernel that a module was built for with this one. The modules in weak-updates
// are meant for older kernels with the same interface.
func (c *catalog) checkVersion(m *module) error {
	switch {
	case len(m.vermagic) == 0 || m.vermagic[0] == c.version:
	case strings.HasPrefix(m.file, "kernel/"):
		return fmt.Errorf("%s was built for kernel %.80s, not for %s", c.files[m.name][0].host, m.vermagic[0], c.version)
	case !strings.HasPrefix(m.file, "weak-updates/") || !slices.Contains(m.vermagic, "modversions"):
		c.warn("%s was built for kernel %.80s, so %s may refuse it; rebuild it (dkms autoinstall -k %[3]s)", m.file, m.vermagic[0], c.version)
	}
	return nil
}

// dep returns modules.dep for busybox's modprobe. Each line lists a module and its transitive
// dependencies, which are loaded from last to first.
func (c *catalog) dep() []byte {
	var out []byte
	for _, m := range c.order {
		out = append(out, m.file...)
		out = append(out, ':')
		all := map[*module]bool{m: true}
		c.below(m, all)
		for _, d := range slices.Backward(c.order) {
			if d != m && all[d] {
				out = append(out, ' ')
				out = append(out, d.file...)
			}
		}
		out = append(out, '\n')
	}
	return out
}

// below adds a module's transitive dependencies to all.
func (c *catalog) below(m *module, all map[*module]bool) {
	for _, n := range m.needs {
		if d := c.taken[n]; d != nil && !all[d] {
			all[d] = true
			c.below(d, all)
		}
	}
}

// alias returns the file modules.alias.
func (c *catalog) alias() []byte {
	var out []byte
	for _, m := range c.order {
		for _, a := range m.aliases {
			out = fmt.Appendf(out, "alias %s %s\n", a, m.name)
		}
	}
	return out
}
