package funccmd

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/modules/hosted"
	"dominion/internal/modules/site"
	"dominion/internal/sys/fileop"
	"dominion/internal/text/nameset"
	"dominion/internal/text/phrase"
)

// oldConfigDir has the configuration files of modules, then as now.
const oldConfigDir = "etc/func/modules"

// pythonDirs are the patterns of the directories into which Func was installed.
var pythonDirs = []string{"usr/lib*/python*/*-packages", "usr/local/lib*/python*/*-packages", "usr/share/pyshared"}

// maxOldModules limits the bytes of all of a site's modules together.
const maxOldModules = 64 << 20

// stockModules are the files and packages that came with any version of Func.
const stockModules = `__init__ bridge certmaster certmastermod command confmgt_augeas copyfile cpu delegation disk
	djangoctl echo fact filetracker func_arg func_getargs func_module getfile hardware httpd iptables/__init__
	iptables/common iptables/port jboss jobs mount nagios nagios-check nagios_check netapp/__init__ netapp/common
	netapp/options netapp/snap netapp/vol netapp/vol/__init__ netapp/vol/clone networktest overlord portinfo process
	pullfile reboot rpms service smart snmp sysctl test testsingle users virt vlan yumcmd`

// oldModules is what a site has added to Func's modules.
type oldModules struct {
	files []oldModuleFile
	stock []string // Func's own files
	size  int
}

// oldModuleFile is a file of a module, or its configuration.
type oldModuleFile struct {
	what, name string
	to         string // relative to a machine's root
	text       []byte
	mode       fs.FileMode
}

// moduleParts returns the directories of modules in all Pythons of the old tree, and that of their configuration.
func (o *oldFunc) moduleParts(p oldPlaces) (parts []oldPart) {
	if p.modules != "" {
		parts = append(parts, oldPart{"module", "--modules", p.modules, "", false, o.readModules})
	} else {
		for _, dir := range p.findInPackage("minion/modules") {
			parts = append(parts, oldPart{"module", "--modules", "", dir, true, o.readModules})
		}
	}
	return append(parts, oldPart{"module config", "", "", oldConfigDir, true, o.readModuleConfigs})
}

// findInPackage returns a directory of Func's package in all Pythons of the old tree.
func (p oldPlaces) findInPackage(dir string) (found []string) {
	for _, lib := range pythonDirs {
		for _, below := range []string{"/func/", "/*.egg/func/"} {
			dirs, _ := fs.Glob(os.DirFS(p.root), lib+below+dir) // The patterns are valid.
			found = append(found, dirs...)
		}
	}
	return found
}

// readModules takes the files of a directory that did not come with Func.
func (o *oldFunc) readModules(s rootedPath) error {
	s.claim("")
	return fs.WalkDir(s.tree.FS(), s.name, func(file string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		name := strings.TrimPrefix(file, s.name+"/")
		stem := strings.TrimSuffix(name, path.Ext(name))
		switch ext := path.Ext(name); {
		case slices.Contains(strings.Fields(stockModules), stem):
			if ext == ".py" && !slices.Contains(o.modules.stock, name) {
				o.modules.stock = append(o.modules.stock, name)
			}
		case ext == ".py":
			o.readModule(s, name)
		case ext == ".pyc" || ext == ".pyo":
			_, err := s.tree.Lstat(path.Join(s.name, stem+".py"))
			if err != nil && !strings.Contains(name, "__pycache__") {
				o.miss("module", name, "it is compiled for an old Python; find its source, %s.py", stem)
			}
		case path.Base(name) != "Makefile" && !strings.HasPrefix(name, "netapp/"):
			o.miss("module", name, "it is not Python source; if a module reads it, copy it yourself")
		}
		return nil
	})
}

func (o *oldFunc) readModule(s rootedPath, name string) {
	text, err := s.readBytes(name)
	to := path.Join(site.DefaultDir[1:], name)
	i := slices.IndexFunc(o.modules.files, func(f oldModuleFile) bool { return f.to == to })
	switch {
	case err != nil:
		o.miss("module", name, "%v", plainError(err))
		return
	case i >= 0:
		if !bytes.Equal(text, o.modules.files[i].text) {
			o.miss("module", name, "%s contains a different version; to import that one, specify it with --modules",
				s.path)
		}
		return
	case o.modules.size+len(text) > maxOldModules:
		o.miss("module", name, "the modules exceed the total size limit of %d MiB", maxOldModules>>20)
		return
	}
	f := oldModuleFile{what: "module", name: name, to: to, text: text, mode: 0o644}
	o.modules.files, o.modules.size = append(o.modules.files, f), o.modules.size+len(text)
}

// readModuleConfigs takes the file of each class in the site's modules.
func (o *oldFunc) readModuleConfigs(s rootedPath) error {
	var classes []string
	for _, f := range o.modules.files {
		classes = append(classes, hosted.Classes(f.text)...)
	}
	if len(classes) == 0 {
		return fs.ErrNotExist
	}
	for _, class := range nameset.Sort(classes) {
		name := class + ".conf"
		switch text, err := s.readBytes(name); {
		case err == nil: // It may hold passwords.
			o.modules.files = append(o.modules.files, oldModuleFile{
				what: "module config", name: name, to: path.Join(oldConfigDir, name), text: text, mode: 0o600,
			})
		case !errors.Is(err, fs.ErrNotExist):
			o.miss("module config", name, "%v", plainError(err))
		}
	}
	return nil
}

// modules copies the site's modules and their configuration files to --modules-out.
func (f *funcImport) modules(_ context.Context, old *oldFunc) error {
	if f.modulesOut != "" && len(old.modules.files) == 0 {
		f.unwritten = append(f.unwritten, f.modulesOut+" (the site has no modules of its own)")
	}
	verdicts := judgeModules(old.modules.files)
	for _, m := range old.modules.files {
		did, note := didFind, "--modules-out DIR copies it"
		if f.modulesOut != "" {
			var err error
			if did, note, err = f.copyModuleFile(m); err != nil {
				return err
			}
		}
		f.did(m.what, m.name, did, "%s", strings.TrimSuffix(note+"; "+verdicts[m.name].advice, "; "))
		if why := verdicts[m.name].failure; why != "" {
			f.did(m.what, m.name, didMiss, "it will not load: %s", why)
		}
	}
	if n := len(old.modules.stock); n > 0 {
		f.did("module", phrase.Plural(n, "file"), didLeave, "they have the same names as Func's built-in modules; "+
			"if you changed one, install it under another name")
	}
	return nil
}

func (f *funcImport) copyModuleFile(m oldModuleFile) (did, note string, err error) {
	file := filepath.Join(f.modulesOut, m.to)
	if !f.replace {
		there, err := os.ReadFile(file)
		switch {
		case err == nil && bytes.Equal(there, m.text):
			return didSkip, "it already exists in " + filepath.Dir(file), nil
		case !errors.Is(err, fs.ErrNotExist):
			return didMiss, filepath.Dir(file) + " contains a different file with this name; use --replace to " +
				"overwrite it", nil
		}
	}
	if !f.dry {
		err = writeModuleFile(file, m)
	}
	return didDo, "in " + filepath.Dir(file), err
}

// writeModuleFile replaces a file as a whole. It is never readable for more users than its mode allows.
func writeModuleFile(file string, m oldModuleFile) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil { //nolint:gosec // These are directories of /etc.
		return err
	}
	return fileop.File{Name: file, Mode: m.mode}.Write(m.text)
}
