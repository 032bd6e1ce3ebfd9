package ansible

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/input"
)

// varFiles reads the folders group_vars and host_vars.
type varFiles struct {
	b        *builder
	dir      string          // "": there are none
	read     map[string]vars // by path without the extension
	warnings []string
}

// varExtensions returns the extensions of files with variables, in the order in which Ansible tries them.
func varExtensions() []string { return []string{"", ".yml", ".yaml", ".json"} }

// of returns the variables of one group or host.
func (f *varFiles) of(folder, name string) (vars, error) {
	if f.dir == "" || !filepath.IsLocal(name) || name == "." {
		return nil, nil
	}
	base := filepath.Join(f.dir, folder, name)
	if v, ok := f.read[base]; ok {
		return v, nil
	}
	if f.read == nil {
		f.read = map[string]vars{}
	}
	v := vars{}
	f.read[base] = v
	for _, ext := range varExtensions() {
		_, err := os.Stat(base + ext)
		if err == nil || errors.Is(err, fs.ErrPermission) {
			return v, f.load(v, base+ext, 0)
		}
	}
	return v, nil
}

// load adds the variables of a file, or of the files below a folder.
func (f *varFiles) load(v vars, path string, depth int) error {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case depth > maxDepth || info.Size() > MaxSize || f.b.spend(1) != nil:
		return fmt.Errorf("%s: %w", path, errTooLarge)
	case info.Mode().IsRegular():
		return f.loadFile(v, path)
	case !info.IsDir():
		return nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		if name[0] == '.' || strings.HasSuffix(name, "~") || !slices.Contains(varExtensions(), filepath.Ext(name)) {
			continue
		}
		if err := f.load(v, filepath.Join(path, name), depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (f *varFiles) loadFile(v vars, path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if text, err = input.Text(text); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if bytes.HasPrefix(text, []byte(vaultHeader)) {
		f.warnings = append(f.warnings, path+" is encrypted, so its variables are not used")
		return nil
	}
	top, err := document(text)
	if err == nil {
		err = f.b.yamlVars(v, top)
	}
	if at, ok := errors.AsType[*lineError](err); ok {
		at.file = path
	} else if err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return err
}
