package orders

import (
	"context"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/internal/cli"
	"dominion/internal/cli/jobview"
	"dominion/internal/text/filepattern"
	"dominion/internal/text/nameset"
	"dominion/internal/text/shellword"
	"dominion/internal/work/mistake"
	"dominion/target"
)

const excludesNoFiles = "--exclude excludes machines, not files"

// registerExcludeFiles adds --exclude-files.
func registerExcludeFiles(cmd *cobra.Command, to *[]string) {
	const name = "exclude-files"
	cmd.Flags().StringArrayVar(to, name, nil, "skip files that match `PATTERN`, as in rsync; may be repeated")
	examples := cobra.FixedCompletions([]string{".git/", "node_modules/", "*.log"}, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc(name, examples); err != nil {
		panic(err) // The flag exists.
	}
}

func checkExcludeFiles(patterns []string) error {
	if _, err := filepattern.ParseExcludes(patterns); err != nil {
		return cli.Usagef("--exclude-files: %v", err)
	}
	return nil
}

// findIdleExclusions returns the parts of --exclude that match no machine, and so may be meant as in rsync and tar.
func findIdleExclusions(ctx context.Context, o *jobview.Ordering) ([]string, error) {
	exclude := o.Request.Options.Exclude
	if exclude == "" {
		return nil, nil
	}
	if _, err := target.Parse(exclude); err != nil {
		return nil, cli.Usagef("%s: %v; for files, use --exclude-files", excludesNoFiles, err)
	}
	conn := o.Sender.Conn
	return mistake.CheckTarget(ctx, o.Request.Target, exclude, mistake.AskTree(conn.Fleet, conn.Tree)...)
}

// refuseExcludedFiles stops a copy whose --exclude was meant for files, before a file leaves this computer.
func (c *copying) refuseExcludedFiles(ctx context.Context) error {
	idle, err := findIdleExclusions(ctx, c.Ordering)
	if err == nil && len(idle) == 0 && c.in.Delete && c.excludesOnlyOthers(ctx) {
		idle = []string{c.Request.Options.Exclude}
	}
	if err != nil || len(idle) == 0 {
		return err
	}
	if c.in.Delete { // Only the machines may have such files. --force is no consent, since it also confirms the name.
		return cli.Usagef("nothing was sent: %s, and no machine of the target matches %s, so files of that name "+
			"would be deleted; use --exclude-files %[2]s, or omit the flag", excludesNoFiles, shellword.Quote(idle[0]))
	}
	if mistake.IsForced(ctx) {
		return nil
	}
	if file := findMatchingFile(c.from, idle); file != "" {
		return cli.Usagef("nothing was sent: %s, so %s would be copied; use --exclude-files; "+
			"to copy everything, add --force", excludesNoFiles, file)
	}
	return nil
}

// excludesOnlyOthers reports whether there is an --exclude, and it leaves out no machine of the target.
func (c *copying) excludesOnlyOthers(ctx context.Context) bool {
	if c.Request.Options.Exclude == "" {
		return false
	}
	find := func(expr string) (names []string) {
		for _, lookup := range mistake.AskTree(c.Sender.Conn.Fleet, c.Sender.Conn.Tree) {
			found, _ := lookup(ctx, expr) // The order reports what is wrong with its target.
			names = append(names, found.Names...)
		}
		return nameset.Sort(names)
	}

	targeted := find(c.Request.Target)
	isTargeted := func(name string) bool { return nameset.Contains(targeted, name) }
	return len(targeted) > 0 && !slices.ContainsFunc(find(c.Request.Options.Exclude), isTargeted)
}

// screenExcludedFiles returns the function that stops a fetch at the first file for which its --exclude was meant.
func screenExcludedFiles(idle []string) func(file string) error {
	return func(file string) error {
		if !matchesName(idle, file) {
			return nil
		}
		return cli.Usagef("stopped: %s, so /%s would be fetched; use --exclude-files; "+
			"to fetch everything, add --force", excludesNoFiles, file)
	}
}

// findMatchingFile returns the first file or directory below dir whose name matches one of some globs, or "".
func findMatchingFile(dir string, globs []string) (found string) {
	// The upload reports what cannot be read.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(file string, _ fs.DirEntry, _ error) error {
		if file = filepath.Join(dir, file); !matchesName(globs, file) {
			return nil
		}
		found = file
		return fs.SkipAll
	})
	return found
}

func matchesName(globs []string, file string) bool {
	name := strings.ToLower(filepath.Base(file))
	return slices.ContainsFunc(globs, func(glob string) bool {
		matches, _ := path.Match(strings.ToLower(glob), name) // A malformed glob matches nothing.
		return matches
	})
}
