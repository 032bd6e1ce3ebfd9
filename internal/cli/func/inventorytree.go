package funccmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/internal/cli"
)

// inventoryMark is the file that marks an inventory. Nothing is written or removed in other directories.
const inventoryMark = ".func-inventory"

// inventoryCommit is the prefix of each commit subject, the same as in Func's own program.
const inventoryCommit = "Func-inventory update: "

// open opens the directory. It creates the directory and its git repository if they are missing.
func (v *inventory) open(ctx context.Context) error {
	if !v.noGit {
		if _, err := exec.LookPath("git"); err != nil {
			v.a.Note("git-core is not installed, so no change tracking is available.")
			v.a.Note("use --no-git or, better, just install it.")
			return cli.QuietExit(cli.ExitFailed)
		}
	}
	tree, err := filepath.Abs(v.tree)
	if err == nil {
		err = os.MkdirAll(tree, 0o700)
	}
	if err != nil {
		return fmt.Errorf("create the inventory directory: %w", err)
	}
	v.tree = tree
	if v.root, err = os.OpenRoot(tree); err != nil {
		return fmt.Errorf("open the inventory: %w", err)
	}
	if err := v.claim(ctx); err != nil {
		return errors.Join(err, v.root.Close())
	}
	if v.noGit {
		return nil
	}
	if _, err = v.root.Lstat(".git"); err == nil {
		err = v.step("- git already initialized: %s", tree)
	} else if err = v.step("- initializing git repo: %s", tree); err == nil {
		_, err = v.git(ctx, "init", "--quiet")
	}
	if err != nil {
		return errors.Join(err, v.root.Close())
	}
	return nil
}

// claim marks the directory as an inventory. An unmarked one must be empty or an inventory of Func's.
func (v *inventory) claim(ctx context.Context) error {
	_, err := v.root.Lstat(inventoryMark)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	list, err := fs.ReadDir(v.root.FS(), ".")
	if err != nil {
		return err
	}
	if len(list) > 0 {
		last, err := v.git(ctx, "log", "-1", "--format=%s")
		if err != nil || !strings.HasPrefix(last, inventoryCommit) {
			return cli.Usagef("%s is neither empty nor an inventory: specify an empty directory; if it is an "+
				"inventory, create the file %s there", v.tree, inventoryMark)
		}
	}
	return v.root.WriteFile(inventoryMark, []byte("func-inventory removes what is not its own from this directory.\n"), 0o600)
}

// commit commits all changes, if there are any.
func (v *inventory) commit(ctx context.Context) error {
	if _, err := v.git(ctx, "add", "--all", "--", "."); err != nil {
		return err
	}
	changed, err := v.git(ctx, "status", "--porcelain")
	if err != nil || changed == "" {
		return err
	}
	words := []string{"commit", "--quiet", "-m", inventoryCommit + time.Now().Format(time.ANSIC)}
	if _, err := v.git(ctx, "config", "user.email"); err != nil { // git has no identity configured
		words = slices.Concat([]string{"-c", "user.name=" + funcInventory, "-c", "user.email=" + funcInventory + "@localhost"}, words)
	}
	_, err = v.git(ctx, words...)
	return err
}

// git runs git in the directory and returns its output.
func (v *inventory) git(ctx context.Context, words ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", words...) //nolint:gosec // no shell, and only our own options
	cmd.Dir = v.tree
	cmd.Env = slices.DeleteFunc(os.Environ(), func(s string) bool {
		return strings.HasPrefix(s, "GIT_DIR=") || strings.HasPrefix(s, "GIT_WORK_TREE=") || strings.HasPrefix(s, "GIT_INDEX_FILE=")
	})
	cmd.Env = append(cmd.Env, "LC_ALL=C", "GIT_TERMINAL_PROMPT=0", "GIT_CEILING_DIRECTORIES="+filepath.Dir(v.tree))
	var errs strings.Builder
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", words[0], err, strings.TrimSpace(errs.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
