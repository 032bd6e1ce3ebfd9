package copysource

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/filepattern"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
	"dominion/internal/work/templates"
)

// templateSuffix marks the templates in a directory.
const templateSuffix = ".tmpl"

// Kind says how a copy gives each machine its own files. With the zero value, all machines get the same.
type Kind struct {
	// Template says that a single file is a template, and in a directory each file whose name ends in .tmpl.
	Template bool
	// PerMachine says that the source is a directory with a file or a directory for each machine's name.
	PerMachine bool
}

// IsOn reports whether machines may get different files.
func (k Kind) IsOn() bool { return k.Template || k.PerMachine }

// Resolve is the function Resolve for a copy of this kind.
func (k Kind) Resolve(from string, in callargs.PutIn) (to string, _ error) {
	switch info, err := os.Stat(from); {
	case k.IsOn() && strings.Contains(in.Path, "{{"):
		return "", fmt.Errorf("the destination %s is not a template; it is the same path on all machines", in.Path)
	case k.PerMachine && strings.HasSuffix(in.Path, "/"):
		return "", fmt.Errorf("the destination %s is ambiguous; give the whole path that each machine's entry gets, "+
			"without a final slash, or %[1]s. for the entry's content", in.Path)
	case k.Template && err == nil && !info.IsDir():
		from = trimSuffix(from)
	}
	return Resolve(from, in)
}

func trimSuffix(name string) string {
	if path.Base(name) == templateSuffix {
		return name
	}
	return strings.TrimSuffix(name, templateSuffix)
}

// Each is the source of a copy that gives each machine its own files.
type Each struct {
	Kind
	Path    string
	Exclude []string

	// Variants has the files of all machines. ReadEach sets it.
	Variants []*Variant
}

// Variant has the files of some machines.
type Variant struct {
	Machines []string
	Tree     Tree

	files    []File             // Variants share it, so it has no content.
	rendered []templates.Result // rendered has the result of each template in files.
}

// File is an entry of a manifest without an owner. Only a rendered file has a digest.
type File struct {
	blob.Entry
	Local string // Local is the path of the source.
	Info  fs.FileInfo
	// IsRendered reports whether Content stands for the bytes of the source.
	IsRendered bool
	Content    []byte

	template *templates.Template
}

// Files returns the entries of the variant, in the order of a manifest.
func (v *Variant) Files() iter.Seq[File] {
	return func(yield func(File) bool) {
		rendered := v.rendered
		for _, f := range v.files {
			if f.IsRendered {
				f.Content = rendered[0].Content
				f.Digest = &rendered[0].Digest
				f.Size = int64(len(f.Content))
				rendered = rendered[1:]
			}
			if !yield(f) {
				return
			}
		}
	}
}

// ReadEach finds the files of some machines in all sources of an order, and renders their templates. It fails unless
// every machine has all of its files.
func ReadEach(ctx context.Context, set *templates.Set, machines []string, sources ...*Each) error {
	for _, e := range sources {
		if err := e.walkAll(set, machines); err != nil {
			return err
		}
	}
	if err := set.Load(ctx, machines); err != nil {
		return err
	}

	for _, e := range sources {
		var all []*Variant
		for _, v := range e.Variants {
			variants, err := v.render(ctx, set)
			if err != nil {
				return err
			}
			all = append(all, variants...)
		}
		e.Variants = all
	}
	return set.Err()
}

// walkAll makes a variant for each tree of the source.
func (e *Each) walkAll(set *templates.Set, machines []string) error {
	e.Variants = []*Variant{{Machines: machines, Tree: Tree{Top: e.Path}}}
	if e.PerMachine {
		if err := e.findEntries(machines); err != nil {
			return err
		}
	}

	hasTemplate := false
	for _, v := range e.Variants {
		if err := e.walk(set, v); err != nil {
			return err
		}
		hasTemplate = hasTemplate || slices.ContainsFunc(v.files, func(f File) bool { return f.IsRendered })
	}
	if e.Template && !hasTemplate {
		return call.Errorf(call.Invalid, "%s has no template; in a directory, their names end in %s, and %s",
			e.Path, templateSuffix, templates.JinjaAdvice)
	}
	return nil
}

func (e *Each) findEntries(machines []string) error {
	if info, err := os.Stat(e.Path); err != nil {
		return err
	} else if !info.IsDir() {
		return call.Errorf(call.Invalid, "%s is not a directory; expected one with a file or a directory for each "+
			"machine's name", e.Path)
	}

	e.Variants = nil
	var lacking []string
	for _, name := range machines {
		top := filepath.Join(e.Path, name)
		if _, err := os.Stat(top); errors.Is(err, fs.ErrNotExist) {
			lacking = append(lacking, name)
		}
		e.Variants = append(e.Variants, &Variant{Machines: []string{name}, Tree: Tree{Top: top}})
	}
	if len(lacking) > 0 {
		return call.Errorf(call.Invalid, "%s has no entry for %s; add a file or a directory such as %s, or leave "+
			"those machines out", e.Path, phrase.ReadableNames(lacking), filepath.Join(e.Path, lacking[0]))
	}
	return nil
}

// walk lists the files of a variant, and parses its templates.
func (e *Each) walk(set *templates.Set, v *Variant) error {
	typed := v.Tree.Top
	v.Tree.Exclude = e.Exclude
	v.Tree.Unreadable = func(_ string, err error) error { return err }
	err := v.Tree.Walk(func(local string, entry blob.Entry, info fs.FileInfo) error {
		leadsOut := path.IsAbs(entry.Target) || !filepath.IsLocal(path.Join(path.Dir(entry.Path), entry.Target))
		if e.PerMachine && entry.Type == blob.Link && leadsOut {
			return call.Errorf(call.Invalid, "%s is a link that leads out of %s, so its file would not reach the "+
				"machine; put the file in its place, as cp -rL does", filepath.Join(typed, entry.Path), typed)
		}
		if e.PerMachine { // Machines with equal files then share a manifest.
			entry.Mtime = 0
		}
		v.files = append(v.files, File{Entry: entry, Local: local, Info: info})
		if len(v.files) > blob.MaxEntries {
			return call.Errorf(call.Invalid, "%s has more than %d files", typed, blob.MaxEntries)
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case len(v.Tree.LeftOut) > 0:
		return call.Errorf(call.Invalid, "%s is neither a file, a directory nor a link", v.Tree.LeftOut[0])
	case v.files[0].Type == blob.Dir && !v.Tree.hasFiles:
		return call.Errorf(call.Invalid, "%s has no files to copy", typed)
	case e.Template:
		return v.parseTemplates(set, typed)
	}
	return nil
}

// parseTemplates also gives the templates their names on the machine. typed is the path of the tree for messages.
func (v *Variant) parseTemplates(set *templates.Set, typed string) error {
	// The patterns also protect files on the machine from deletion, where they have no suffix.
	if i := slices.IndexFunc(v.Tree.Exclude, func(p string) bool { return strings.HasSuffix(p, templateSuffix) }); i >= 0 {
		return call.Errorf(call.Invalid, "the pattern %q must name a template as the machine does, without %s",
			v.Tree.Exclude[i], templateSuffix)
	}
	excludes, _ := filepattern.ParseExcludes(v.Tree.Exclude) // Walk has checked them.

	var kept []File
	for _, f := range v.files {
		shown := filepath.Join(typed, f.Path)
		name := trimSuffix(f.Path)
		isTemplate := f.Type != blob.Dir && (f.Path == "." || name != f.Path)
		if isTemplate && f.Path != "." && excludes.Match(name, false) {
			continue
		}
		if isTemplate {
			f.Path = name
			if err := f.parse(set, shown); err != nil {
				return err
			}
		}
		kept = append(kept, f)
	}

	v.files = kept
	slices.SortFunc(kept, func(a, b File) int { return blob.Compare(a.Path, b.Path) })
	for i := 1; i < len(kept); i++ {
		if kept[i].Path == kept[i-1].Path {
			return call.Errorf(call.Invalid, "%s has both %s and %[2]s%s; remove one", typed, kept[i].Path, templateSuffix)
		}
	}
	return nil
}

func (f *File) parse(set *templates.Set, shown string) error {
	if f.Type == blob.Link {
		return call.Errorf(call.Invalid, "%s is a symbolic link; a template in a directory must be a file", shown)
	}
	if f.Size > templates.MaxFile {
		return call.Errorf(call.Invalid, "%s is larger than %s, the limit of a template",
			shown, phrase.BytesText(templates.MaxFile))
	}
	text, err := os.ReadFile(f.Local)
	if err != nil {
		return err
	}
	if f.template, err = set.Parse(shown, text); err != nil {
		return err
	}

	f.IsRendered = true
	f.Mtime = 0
	f.Sparse = false
	if f.template.HasSecrets {
		f.Mode &= 0o700
	}
	return nil
}

// render divides a variant into those whose machines have equal results.
func (v *Variant) render(ctx context.Context, set *templates.Set) (variants []*Variant, _ error) {
	rendered := make([][]templates.Result, len(v.Machines))
	sums := make([]string, len(v.Machines))
	for _, f := range v.files {
		if !f.IsRendered {
			continue
		}
		results, err := set.Render(ctx, f.template, v.Machines)
		if err != nil {
			return nil, err
		}
		for i, result := range results {
			rendered[i] = append(rendered[i], result)
			sums[i] += string(result.Digest[:])
		}
	}

	known := make(map[string]*Variant)
	for i, name := range v.Machines {
		if known[sums[i]] == nil {
			known[sums[i]] = &Variant{Tree: v.Tree, files: v.files, rendered: rendered[i]}
			variants = append(variants, known[sums[i]])
		}
		known[sums[i]].Machines = append(known[sums[i]].Machines, name)
	}
	return variants, nil
}
