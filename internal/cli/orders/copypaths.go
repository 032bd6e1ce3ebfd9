package orders

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/modules/prune"
	"dominion/internal/text/shellword"
	"dominion/internal/work/copysource"
	"dominion/internal/work/mistake"
)

// setDestination parses TARGET:PATH, and checks the copy before anything is sent. isConfirmed says that a deletion
// needs no question.
func (c *copying) setDestination(ctx context.Context, word string, isConfirmed bool) (err error) {
	typed := c.in
	typed.Spare = c.exclude
	if c.Request.Target, typed.Path, err = targetPath(word); err != nil {
		return err
	}
	if len(c.siblings) > 0 {
		typed.Path = strings.TrimSuffix(typed.Path, "/") + "/"
	}
	for _, from := range append([]string{c.from}, c.siblings...) {
		if err := c.checkPaths(ctx, from, typed.Path); err != nil {
			return err
		}
	}

	c.to, err = c.kind.Resolve(c.from, typed)
	if len(c.siblings) > 0 {
		c.to = path.Clean(typed.Path)
	}
	hasOtherName := errors.Is(err, copysource.ErrOtherName)
	if err != nil && !hasOtherName {
		return cli.Usagef("%v", err)
	}
	if err := prune.CheckPath(c.to); err != nil && c.in.Delete {
		return cli.Usagef("--delete: %s", call.DetailOf(err))
	}
	c.in.Path, c.in.Escaped = blob.EscapeName(c.to)

	if isConfirmed {
		return nil
	}
	c.asks = c.View.App.InTerm && (c.View.App.ErrTerm || hasOtherName)
	if hasOtherName && !c.asks {
		return cli.Usagef("%v; if that is intended, add --max-delete N or --yes", err)
	}
	return nil
}

// checkPaths refuses an empty source, which would stand for the working directory. It reports a directory that
// probably arrives in another place than was meant.
func (c *copying) checkPaths(ctx context.Context, from, to string) error {
	if from == "" {
		return cli.Usagef("the source path is empty; specify a file or a directory, or . for the current directory")
	}
	whole, err := filepath.Abs(from)
	if err != nil {
		return err
	}

	if info, err := os.Stat(from); err == nil && info.IsDir() { // The upload reports a source that is missing.
		text, isLikely := findMisplacedDirectory(from, filepath.Base(whole), to)
		if isLikely {
			mistake.Report(ctx, text)
		} else if text != "" && c.in.Delete {
			mistake.Note(ctx, text)
		}
	}
	return nil
}

// findMisplacedDirectory finds the habits of rsync and scp that mean something else to copy, where only the
// destination's slash counts. from is the directory as it was typed, and name the last part of its absolute path.
// isLikely is false for a form that also has an honest use.
func findMisplacedDirectory(from, name, to string) (text string, isLikely bool) {
	if name == "/" {
		return "the source is /, so every file on this computer would be copied; specify the directory that you mean",
			true
	}

	place, below := shellword.Quote(path.Clean(to)), shellword.Quote(path.Join(to, name))
	goesBelow := strings.HasSuffix(to, "/")
	hasDot, hasSlash := path.Base(from) == ".", strings.HasSuffix(from, "/")
	isNamedAlike := strings.HasPrefix(path.Base(to), name)
	if place == "/" {
		place = "/."
	}

	switch {
	case goesBelow && (hasDot || hasSlash):
		// A slash alone often comes from the shell's completion.
		return fmt.Sprintf("the files would go into %s; use the destination %s to put them directly there, or %[1]s "+
			"to confirm the subdirectory", below, place), hasDot || isNamedAlike
	case !goesBelow && !hasDot && !hasSlash && !isNamedAlike && isSystemDirectory(to):
		return fmt.Sprintf("the files would go directly into %s, and overwrite files with the same names; use the "+
			"destination %s for a subdirectory, or the source %s to confirm",
			place, below, shellword.Quote(from+"/.")), true
	}
	return "", false
}

// isSystemDirectory reports whether a path is a standard directory that many programs share.
func isSystemDirectory(dir string) bool {
	switch path.Clean(dir) {
	case "/etc", "/home", "/mnt", "/opt", "/root", "/srv", "/tmp", "/usr", "/usr/share", "/var", "/var/lib", "/var/tmp":
		return true
	}
	return false
}
