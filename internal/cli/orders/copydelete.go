package orders

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"dominion/call"
	"dominion/internal/cli"
	"dominion/internal/front/ui"
	"dominion/internal/modules/prune"
	"dominion/internal/text/filepattern"
	"dominion/internal/text/shellword"
	"dominion/internal/work/mistake"
)

// confirmDeletion checks a copy with --delete before anything is sent, and names the directory that it prunes.
func (c *copying) confirmDeletion(ctx context.Context) error {
	if !c.in.Delete {
		return nil
	}
	info, err := os.Stat(c.from)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return cli.Usagef("--delete needs a directory as the source, but %s is not a directory", c.from)
	}
	if err := prune.CheckPath(c.to); err != nil {
		return cli.Usagef("--delete: %s", call.DetailOf(err))
	}
	whole, err := filepath.Abs(c.from)
	if err != nil {
		return err
	}
	if err := filepattern.CheckSpared(c.exclude, whole, c.to); err != nil { // --force only confirms the name.
		return cli.Usagef("--exclude-files %v", err)
	}

	name := filepath.Base(whole)
	if c.Request.DryRun {
		c.View.Tell("--delete would remove from %s what %s lacks", c.to, c.from)
		return nil
	}
	c.View.Tell("--delete removes from %s what %s lacks", c.to, c.from)
	if name == path.Base(c.to) || mistake.IsForced(ctx) {
		return nil
	}

	below := shellword.Quote(path.Join(c.to, name))
	question := fmt.Sprintf("The files go directly into %s, not into %s. Delete all others there?", c.to, below)
	return c.View.App.AskYes(ctx, ui.EscapeLine(question), ui.EscapeLine(fmt.Sprintf(
		"%s has another name than the source. Add --force if you mean it, or write the destination as %s", c.to, below)))
}

// spareUnsent keeps the machines from deleting what the source has, although it was not sent.
func (c *copying) spareUnsent() (err error) {
	if !c.in.Delete {
		return nil
	}
	if c.unread > 0 {
		c.View.Tell("nothing is deleted, because %s could not be read completely", c.from)
		c.in.Delete = false
		return nil
	}
	if c.in.Spare, err = c.sent.SparePatterns(); err != nil {
		return cli.Usagef("--delete: %s; nothing was changed", call.DetailOf(err))
	}
	return nil
}
