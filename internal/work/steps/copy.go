package steps

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/work/callargs"
	"dominion/internal/work/copysource"
)

// entrySize is about the number of bytes that an entry of a manifest needs beside its path and content.
const entrySize = 256

// SetManifest completes the step of a copy.
func (l *List) SetManifest(step int, manifest blob.Digest, size int64) {
	l.Steps[step].setArgument("manifest", manifest)
	l.Steps[step].setArgument("manifest_size", size)
}

// SetManifests completes the step of a copy that gives each machine its own files.
func (l *List) SetManifests(step int, manifests map[string]string, note callargs.VarsNote) {
	args := membersOf(l.Steps[step].With)
	delete(args, "manifest")
	delete(args, "manifest_size")
	args["manifests"] = encode(manifests)
	maps.Copy(args, membersOf(encode(note)))
	l.Steps[step].With = encode(args)
}

// HasOwnFiles reports whether a copy of the list gives each machine its own files.
func (l *List) HasOwnFiles() bool {
	return slices.ContainsFunc(l.Steps, func(s Step) bool {
		return s.Call == callargs.MethodPut && membersOf(s.With)["manifests"] != nil
	})
}

// readCopyKind reads the keys template and per_machine of a step.
func (r *fileReader) readCopyKind(m mapping) (kind copysource.Kind, _ error) {
	for _, option := range []struct {
		key  string
		isOn *bool
	}{{"template", &kind.Template}, {"per_machine", &kind.PerMachine}} {
		n := m[option.key]
		if n == nil {
			continue
		}
		text, err := r.readText(n)
		if err == nil {
			*option.isOn, err = input.Bool(text)
		}
		if err != nil || m["copy"] == nil {
			return kind, mistakeAt(n, option.key, fmt.Errorf("expected true or false in a copy step, as in "+
				"{copy: app.conf, to: /etc/, %s: true}", option.key))
		}
	}
	return kind, nil
}

func (s *Step) setArgument(name string, value any) {
	args := membersOf(s.With)
	args[name] = encode(value)
	s.With = encode(args)
}

// beginCopy returns the arguments with which a copy is checked. completeCopy corrects them.
func beginCopy(from, to string) (words, error) {
	if !path.IsAbs(to) {
		return nil, fmt.Errorf("to: %.80q must begin with a slash", to)
	}
	if strings.HasSuffix(to, "/") {
		direct := cmp.Or(strings.TrimRight(to, "/"), "/.")
		// The name of the directory with the steps differs from one checkout to the next.
		if name := filepath.Base(filepath.Clean(from)); name == "." || name == ".." {
			return nil, fmt.Errorf("%q has no directory name to create in %s; use to: %[2]sNAME, or to: %s to put "+
				"the files directly there", from, to, direct)
		}
		if filepath.IsAbs(from) && filepath.Base(from) == "." { // Older files mean the content of the directory.
			to = direct
		}
	}
	return words{"path": {to}, "manifest": {blob.Digest{}.String()}, "manifest_size": {"1"}, "checksum": {"true"}}, nil
}

// completeCopy gives a step its destination and its files. from is the source as it was typed.
func (r *fileReader) completeCopy(step int, from string, kind copysource.Kind) error {
	var in callargs.PutIn
	if err := json.Unmarshal(r.list.Steps[step].With, &in); err != nil {
		return err
	}
	to, err := kind.Resolve(r.locate(from), in)
	if errors.Is(err, copysource.ErrOtherName) {
		if filepath.Base(from) != "." { // A final dot is consent too.
			return fmt.Errorf("%w; if you mean that, add max_delete", err)
		}
	} else if err != nil {
		return err
	}
	r.list.Steps[step].setArgument("path", to)
	if kind.IsOn() {
		r.list.SetManifests(step, map[string]string{}, callargs.VarsNote{})
		r.uploads = append(r.uploads, Upload{Step: step, Path: r.locate(from), Exclude: in.Spare, To: to, Kind: kind})
		return nil
	}

	var m blob.Manifest
	size := int64(r.size)
	tree := copysource.Tree{
		Top: r.locate(from), Exclude: in.Spare, Unreadable: func(_ string, err error) error { return err },
	}
	err = tree.Walk(func(_ string, e blob.Entry, _ fs.FileInfo) error {
		if size += e.Size + entrySize + int64(len(e.Path)); size > MaxInline {
			return fs.SkipAll
		}
		m.Entries = append(m.Entries, e)
		return nil
	})
	switch {
	case err != nil:
		return err
	case len(tree.LeftOut) > 0:
		return fmt.Errorf("%s is neither a file, a directory nor a link", tree.LeftOut[0])
	case size > MaxInline:
		r.uploads = append(r.uploads, Upload{Step: step, Path: tree.Top, Exclude: in.Spare})
		return nil
	}
	if _, err := tree.ListSpared(); in.Delete && err != nil { // The machine would refuse it only after the earlier steps.
		return errors.New(call.DetailOf(err))
	}
	r.size = int(size)
	return r.embedFiles(step, tree.Top, m)
}

// embedFiles puts a manifest and its files into the list. A schedule has no other way to carry them.
func (r *fileReader) embedFiles(step int, top string, m blob.Manifest) error {
	for i := range m.Entries {
		if e := &m.Entries[i]; e.Type == blob.File {
			content, err := os.ReadFile(filepath.Join(top, e.Path))
			if err != nil {
				return err
			}
			// Holes depend on the local file system, and would make equal schedules differ.
			e.Size, e.Digest, e.Sparse = int64(len(content)), new(r.embedContent(content)), false
		}
	}
	text, err := m.Append(nil)
	r.list.SetManifest(step, r.embedContent(text), int64(len(text)))
	return err
}

func (r *fileReader) embedContent(content []byte) blob.Digest {
	digest := blob.Digest(sha256.Sum256(content))
	r.list.Files[digest.String()] = content
	return digest
}
