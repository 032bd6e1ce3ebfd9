package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
)

// linkDoc is the outcome of dominion links for one name.
type linkDoc struct {
	Name string `json:"name"`
	Did  string `json:"did"`            // made, unchanged or refused; "would be made" with --dry-run
	To   string `json:"to,omitempty"`   // the link's target
	Note string `json:"note,omitempty"` // why there is no link, or what it may hide
}

// The values of linkDoc.Did.
const (
	linkMade      = "made"
	linkWould     = "would be made"
	linkUnchanged = "unchanged"
	linkRefused   = "refused"
)

func (a *App) linksCmd() *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "links DIR", Short: "Create links with the command names of Func and Perceus",
		Long: `Links creates symbolic links to dominion in DIR, named after the programs of
Func, certmaster and Perceus. When you call dominion through such a link, it has
the options and the output of that program.

If another file already has one of the names, it is left alone, and the exit
status is 1. The links are relative if DIR and the dominion program are under
the same top-level directory, such as /usr.`,
		Example: `  # Create the links
  dominion links /usr/local/sbin
  # See what would be created
  dominion links /usr/local/sbin --dry-run -o json`,
		Args: Args(1, 1, "a directory"),
	}
	cmd.RunE = a.Action(func(_ context.Context, _ *cobra.Command, words []string) error {
		docs, err := a.makeLinks(words[0], dry)
		if err != nil {
			return err
		}
		var refused []string
		for _, d := range docs {
			if d.Did == linkRefused {
				refused = append(refused, d.Name)
			}
		}
		err = List(a, "links", docs, []string{"NAME", "DID", "TO", "NOTE"}, func(d linkDoc) []string { return []string{d.Name, d.Did, d.To, d.Note} })
		if err != nil {
			return err
		}
		if len(refused) > 0 {
			return fmt.Errorf("these files already exist and were not replaced: %s; remove them first if they are "+
				"not needed", strings.Join(refused, " "))
		}
		return nil
	})
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what would be done")
	cmd.ValidArgsFunction = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		return nil, cobra.ShellCompDirectiveFilterDirs
	}
	return cmd
}

// makeLinks creates the links that are missing in dir.
func (a *App) makeLinks(dir string, dry bool) ([]linkDoc, error) {
	program, err := OwnPath()
	if err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, fmt.Errorf("create links: %w", err)
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil { // a relative link is resolved from the real directory
		return nil, fmt.Errorf("create links: %w", err)
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, Usagef("%s is not a directory", dir)
	}
	var docs []linkDoc
	for _, n := range a.Program.Names() {
		if n.Inner {
			continue
		}
		other, _ := exec.LookPath(n.Name) // Usually there is none.
		d, err := makeLink(dir, n.Name, program, dry)
		if err != nil {
			return nil, err
		}
		if (d.Did == linkMade || d.Did == linkWould) && other != "" && !SameFile(other, program) &&
			filepath.Dir(other) != filepath.Dir(program) {
			d.Note = "it may shadow " + other
		}
		docs = append(docs, d)
	}
	return docs, nil
}

// makeLink creates one link, unless the name exists.
func makeLink(dir, name, program string, dry bool) (linkDoc, error) {
	d := linkDoc{Name: name, Did: linkMade, To: linkText(dir, program)}
	at := filepath.Join(dir, name)
	_, err := os.Lstat(at)
	switch {
	case err == nil && SameFile(at, program):
		d.Did = linkUnchanged
		d.To, _ = os.Readlink(at) // empty for a hard link to the program
	case err == nil && name == "provisiond" && dir == filepath.Dir(program):
		d.Did, d.To, d.Note = linkUnchanged, "", "it is installed with this program"
	case err == nil:
		d.Did, d.To, d.Note = linkRefused, "", "another file has this name"
		if to, lerr := os.Readlink(at); lerr == nil {
			d.Note = "it is a link to " + to
		}
	case !errors.Is(err, fs.ErrNotExist):
	case dry:
		d.Did, err = linkWould, nil
	default:
		err = os.Symlink(d.To, at)
	}
	if err != nil {
		return d, fmt.Errorf("create links: %w", err)
	}
	return d, nil
}

// OwnPath returns the path of this program. It prefers the path that the program was called by, which may
// be a symbolic link that survives upgrades.
func OwnPath() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot find the path of this program: %w", err)
	}
	called, err := exec.LookPath(os.Args[0])
	if err == nil {
		called, err = filepath.Abs(called)
	}
	if err != nil || !SameFile(called, self) {
		return self, nil
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(called))
	if err != nil {
		return "", fmt.Errorf("cannot find the path of this program: %w", err)
	}
	return filepath.Join(dir, filepath.Base(called)), nil
}

// SameFile reports whether two paths lead to one file or directory.
func SameFile(one, other string) bool {
	a, err := os.Stat(one)
	if err != nil {
		return false
	}
	b, err := os.Stat(other)
	return err == nil && os.SameFile(a, b)
}

// linkText returns the target for a link from dir to program. It is relative if both are under the same
// top-level directory, since they are then moved and mounted together.
func linkText(dir, program string) string {
	top := func(p string) string {
		first, _, _ := strings.Cut(strings.TrimPrefix(p, "/"), "/")
		return first
	}
	if top(dir) == top(program) {
		if rel, err := filepath.Rel(dir, program); err == nil {
			return rel
		}
	}
	return program
}
