package orders

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"dominion/internal/cli"
	"dominion/internal/text/shellword"
	"dominion/internal/work/mistake"
)

// checkCopyPaths refuses an empty source, which would stand for the working directory. It reports a directory that
// probably arrives in another place than was meant.
func checkCopyPaths(ctx context.Context, from, destination string) error {
	if from == "" {
		return cli.Usagef("the source is empty; name a file or a directory, or . for this one")
	}
	_, to, err := targetPath(destination)
	if err != nil {
		return err
	}
	whole, err := filepath.Abs(from)
	if err != nil {
		return err
	}

	if info, err := os.Stat(from); err == nil && info.IsDir() { // The upload reports a source that is missing.
		mistake.Report(ctx, findMisplacedDirectory(from, filepath.Base(whole), to)...)
	}
	return nil
}

// findMisplacedDirectory finds the habits of rsync and scp that mean something else to copy, where only the
// destination's slash counts. from is the directory as it was typed, and name the last part of its absolute path.
func findMisplacedDirectory(from, name, to string) []string {
	if name == "/" {
		return []string{"the source is /, so all files of this computer are copied; name the directory that you mean"}
	}

	place, below := shellword.Quote(path.Clean(to)), shellword.Quote(path.Join(to, name))
	goesBelow := strings.HasSuffix(to, "/")
	hasDot, hasSlash := path.Base(from) == ".", strings.HasSuffix(from, "/")
	isNamedAlike := strings.HasPrefix(path.Base(to), name)
	if place == "/" {
		place = "/."
	}

	switch {
	case goesBelow && (hasDot || hasSlash && isNamedAlike): // A slash alone often comes from the shell's completion.
		return []string{fmt.Sprintf("the files go into %s; write the destination as %s to put them directly there, "+
			"or else as %[1]s", below, place)}
	case !goesBelow && !hasDot && !hasSlash && !isNamedAlike && isSystemDirectory(to):
		return []string{fmt.Sprintf("the files go directly into %s, and replace those of the same names; "+
			"write the destination as %s, or else the source as %s", place, below, shellword.Quote(from+"/."))}
	}
	return nil
}

// isSystemDirectory reports whether a path is a standard directory that many programs share.
func isSystemDirectory(dir string) bool {
	switch path.Clean(dir) {
	case "/etc", "/home", "/mnt", "/opt", "/root", "/srv", "/tmp", "/usr", "/usr/share", "/var", "/var/lib", "/var/tmp":
		return true
	}
	return false
}
