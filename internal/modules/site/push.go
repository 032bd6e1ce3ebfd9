package site

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"dominion/call"
	"dominion/internal/modules/hosted"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/process"
	"dominion/module"
)

// scratch is the prefix of the temporary directory in which a new module describes itself.
const scratch = ".install-"

// Module returns the module "module", which lets orders list and change the site's modules. On a nil Set
// it is good only for its schemas.
func (s *Set) Module() module.Module {
	return module.Module{
		Name: "module", Doc: "Manages the custom modules of a machine.",
		Methods: []module.Method{
			module.Func("list", "Lists the custom modules, with the reason for each disabled one.", module.Read, s.list, module.MethodOptions{}),
			module.Func("install", "Installs or replaces a custom module, if minion.yaml allows it.", module.Change, s.install, module.MethodOptions{}),
			module.Func("remove", "Removes a custom module, if minion.yaml allows it.", module.Destroy, s.remove, module.MethodOptions{}),
		},
	}
}

// ListIn is the input of module.list.
type ListIn struct{}

// ListOut is the output of module.list.
type ListOut struct {
	Dir     string   `json:"dir" doc:"the directory of the custom modules"`
	Push    bool     `json:"push" doc:"whether module.install and module.remove are allowed"`
	Problem string   `json:"problem,omitempty" doc:"the reason, if no custom module can be used"`
	Modules []Listed `json:"modules" doc:"one for each file, sorted by name"`
}

// Listed is one module of the site.
type Listed struct {
	Name    string   `json:"name" doc:"name of the file and of the module"`
	State   string   `json:"state" doc:"the module's state: offered or disabled"`
	Reason  string   `json:"reason,omitempty" doc:"why it is disabled"`
	Warning string   `json:"warning,omitempty" doc:"a likely mistake in a module that was written for Func"`
	Version string   `json:"version,omitempty" doc:"the version that the module reports"`
	Digest  string   `json:"digest,omitempty" doc:"digest of the file, sha256:…"`
	Methods []string `json:"methods,omitempty" doc:"its methods, without the module's name"`
}

// States of a module.
const (
	offered  = "offered"
	disabled = "disabled"
)

func (s *Set) list(context.Context, *module.Env, ListIn) (ListOut, error) {
	if s == nil {
		return ListOut{}, none()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := ListOut{Dir: s.dir, Push: s.push, Problem: s.whole, Modules: []Listed{}}
	for _, e := range s.entries {
		l := Listed{Name: e.name, State: offered, Reason: e.reason, Digest: e.digest}
		if e.reason != "" {
			l.State = disabled
		} else {
			l.Version = e.description.Version
			for _, m := range e.description.Methods {
				l.Methods = append(l.Methods, m.Name)
			}
		}
		if e.python != nil {
			l.Warning = e.python.warning
		}
		out.Modules = append(out.Modules, l)
	}
	return out, nil
}

func none() error { return call.Errorf(call.Failed, "this agent has no custom modules") }

// InstallIn is the input of module.install.
type InstallIn struct {
	Name    string       `json:"name" doc:"name of the module" required:"true" pattern:"[a-z][a-z0-9_]{0,62}"`
	Content module.Bytes `json:"content" doc:"the program" required:"true" min:"1" max:"491520"`
	Digest  string       `json:"digest" doc:"digest of the content, which is verified" required:"true" pattern:"sha256:[0-9a-f]{64}"`
	DryRun  bool         `json:"dry_run" doc:"only show what would change; the module's program is still run, to get its description"`
}

// InstallOut is the output of module.install.
type InstallOut struct {
	Changed bool     `json:"changed" doc:"whether the module was missing, different or disabled before the call"`
	Before  string   `json:"before,omitempty" doc:"digest of the previous file"`
	Version string   `json:"version,omitempty" doc:"the version that the module reports"`
	Methods []string `json:"methods" doc:"its methods, without the module's name"`
}

func (s *Set) install(ctx context.Context, _ *module.Env, in InstallIn) (InstallOut, error) {
	if err := s.mayPush(); err != nil {
		return InstallOut{}, err
	}
	if why := s.nameTaken(in.Name); why != "" && !hosted.MentionsFunc(in.Content) {
		return InstallOut{}, call.Errorf(call.Invalid, "%s", why)
	}
	if in.Digest != DigestOf(in.Content) {
		return InstallOut{}, call.Errorf(call.Invalid, "the content does not match the digest %s", in.Digest)
	}
	out, err := s.put(ctx, in)
	if err == nil && out.Changed && !in.DryRun {
		s.onChange(ctx)
	}
	return out, err
}

// DigestOf returns a program's digest in the form that module.install expects.
func DigestOf(content []byte) string {
	sum := sha256.Sum256(content)
	return "sha256:" + hex.EncodeToString(sum[:])
}

func (s *Set) mayPush() error {
	switch {
	case s == nil:
		return none()
	case !s.push:
		return call.Errorf(call.Denied, "this machine's configuration does not let orders change its modules (modules_push in minion.yaml)")
	}
	return nil
}

// put tests a program and installs it, unless this is a dry run.
func (s *Set) put(ctx context.Context, in InstallIn) (InstallOut, error) {
	s.loading.Lock()
	defer s.loading.Unlock()
	if _, err := os.Lstat(s.dir); errors.Is(err, fs.ErrNotExist) && in.DryRun {
		defer func() { _ = os.Remove(s.dir) }() // It was made only for the trial.
	}
	if err := s.ensureDir(); err != nil {
		return InstallOut{}, err
	}
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return InstallOut{}, fmt.Errorf("install module %s: %w", in.Name, err)
	}
	defer root.Close()
	out := InstallOut{Changed: true}
	old := s.fileOf(in.Name)
	found, err := s.identifyAgain(old)
	if err == nil {
		if out.Before, err = digestOf(found.path); err != nil {
			return InstallOut{}, fmt.Errorf("install module %s: %w", in.Name, err)
		}
		out.Changed = out.Before != in.Digest || old.reason != ""
	}
	if info, err := root.Lstat(old.file); err == nil && info.IsDir() {
		return InstallOut{}, call.Errorf(call.Failed, "%s is a directory", filepath.Join(s.dir, in.Name))
	}
	place, e, err := s.try(ctx, root, in, old)
	defer func() { _ = root.RemoveAll(place) }() // the next start removes any leftover
	if err != nil {
		return InstallOut{}, err
	}
	out.Version, out.Methods = e.description.Version, []string{}
	for _, m := range e.description.Methods {
		out.Methods = append(out.Methods, m.Name)
	}
	if in.DryRun || !out.Changed {
		return out, nil
	}
	if err := replace(root, filepath.Join(place, in.Name), old.file, e.file); err != nil {
		return InstallOut{}, fmt.Errorf("install module %s: %w", in.Name, err)
	}
	s.load(ctx, false)
	s.log.Info("custom module installed by an order", "module", in.Name, "digest", in.Digest, "before", out.Before)
	return out, nil
}

// replace moves a draft to its file. It removes the old file if that is another, as when a Func module follows a
// program.
func replace(root *os.Root, draft, old, file string) error {
	if err := root.Rename(draft, file); err != nil {
		return err
	}
	if old != file {
		if err := root.Remove(old); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return fileop.SyncDir(root.Open, filepath.Dir(file))
}

// fileOf returns the entry that a name in an order means: a file, or else a Func module by any of its names. For an
// unknown name it returns a program's entry without a description.
func (s *Set) fileOf(name string) *entry {
	if e := s.find(name); e != nil {
		return e
	}
	for _, e := range s.all() {
		if e.python != nil && (e.name == name || e.python.name == name) {
			return e
		}
	}
	return &entry{name: name, file: name}
}

// ensureDir creates the directory, but not its parents, and checks that it is safe.
func (s *Set) ensureDir() error {
	if err := os.Mkdir(s.dir, 0o755); err != nil && !errors.Is(err, fs.ErrExist) { //nolint:gosec // the modules' names are no secret
		return fmt.Errorf("create the module directory: %w", err)
	}
	if err := process.SafeDir(s.dir); err != nil {
		return call.Errorf(call.Failed, "%v", err)
	}
	return nil
}

// try writes the program into a temporary directory and runs its describe command. The caller removes that
// directory.
func (s *Set) try(ctx context.Context, root *os.Root, in InstallIn, old *entry) (place string, e *entry, err error) {
	place = scratch + rand.Text()
	fail := func(err error) (string, *entry, error) {
		return place, nil, fmt.Errorf("install module %s: %w", in.Name, err)
	}
	if err := root.Mkdir(place, 0o700); err != nil {
		return fail(err)
	}
	file := filepath.Join(place, in.Name)
	if err := (fileop.File{Root: root, Name: file, Mode: 0o700}).Write(in.Content); err != nil {
		return fail(err)
	}
	if e, err = s.describeDraft(ctx, filepath.Join(s.dir, file), in, old); err != nil {
		if ctx.Err() != nil {
			return fail(context.Cause(ctx))
		}
		return place, nil, call.Errorf(call.Failed, "cannot install module %s: %v", in.Name, err)
	}
	return place, e, nil
}

// describeDraft returns the entry of a pushed file. An order has no file name, so the content tells a Func module
// from a program. Either may begin with #!.
func (s *Set) describeDraft(ctx context.Context, draft string, in InstallIn, old *entry) (*entry, error) {
	isFunc := hosted.MentionsFunc(in.Content) && !bytes.ContainsRune(in.Content, 0)
	if !isFunc || bytes.HasPrefix(in.Content, []byte("#!")) {
		d, err := s.describe(ctx, draft, in.Name)
		if why := s.nameTaken(in.Name); err == nil && why != "" {
			return nil, errors.New(why)
		}
		if err == nil || !isFunc || len(hosted.Classes(in.Content)) == 0 {
			return &entry{name: in.Name, file: in.Name, description: d}, err
		}
	}
	return s.describeFuncDraft(ctx, draft, in.Name, old)
}

// tidy removes the leftovers of interrupted installations.
func (s *Set) tidy() {
	list, err := os.ReadDir(s.dir)
	if err != nil {
		return // no directory, so no leftovers
	}
	for _, f := range list {
		if !strings.HasPrefix(f.Name(), scratch) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(s.dir, f.Name())); err != nil {
			s.log.Warn("cannot remove the temporary files of a module installation", "dir", f.Name(), "error", err)
		}
	}
}

// RemoveIn is the input of module.remove.
type RemoveIn struct {
	Name   string `json:"name" doc:"name of the module's file in the module directory; a disabled module can be removed too" required:"true" min:"1" max:"255" pattern:"[^/.][^/]*"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

// RemoveOut is the output of module.remove.
type RemoveOut struct {
	Changed bool   `json:"changed" doc:"whether the module existed"`
	Before  string `json:"before,omitempty" doc:"digest of the previous file"`
}

func (s *Set) remove(ctx context.Context, _ *module.Env, in RemoveIn) (RemoveOut, error) {
	if err := s.mayPush(); err != nil {
		return RemoveOut{}, err
	}
	out, err := s.drop(ctx, in)
	if err == nil && out.Changed && !in.DryRun {
		s.onChange(ctx)
	}
	return out, err
}

func (s *Set) drop(ctx context.Context, in RemoveIn) (RemoveOut, error) {
	s.loading.Lock()
	defer s.loading.Unlock()
	if err := process.SafeDir(s.dir); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return RemoveOut{}, nil
		}
		return RemoveOut{}, call.Errorf(call.Failed, "%v", err)
	}
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return RemoveOut{}, fmt.Errorf("remove module %s: %w", in.Name, err)
	}
	defer root.Close()
	file := s.fileOf(in.Name).file
	info, err := root.Lstat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return RemoveOut{}, nil
	case err != nil:
		return RemoveOut{}, fmt.Errorf("remove module %s: %w", in.Name, err)
	case info.IsDir():
		return RemoveOut{}, call.Errorf(call.Failed, "%s is a directory", filepath.Join(s.dir, in.Name))
	}
	out := RemoveOut{Changed: true}
	if info.Mode().IsRegular() {
		out.Before, _ = digestOf(filepath.Join(s.dir, file)) // an unreadable file can still be removed
	}
	if in.DryRun {
		return out, nil
	}
	if err := root.Remove(file); err != nil {
		return RemoveOut{}, fmt.Errorf("remove module %s: %w", in.Name, err)
	}
	if err := fileop.SyncDir(root.Open, filepath.Dir(file)); err != nil {
		return RemoveOut{}, fmt.Errorf("remove module %s: %w", in.Name, err)
	}
	s.load(ctx, false)
	s.log.Info("custom module removed by an order", "module", in.Name, "digest", out.Before)
	return out, nil
}
