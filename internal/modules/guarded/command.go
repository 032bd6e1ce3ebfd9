package guarded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"dominion/blob"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
	"dominion/internal/sys/process"
	"dominion/internal/sys/tail"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
	"dominion/internal/work/callargs"
)

// maxLog limits callargs.GuardOut.Log, in bytes.
const maxLog = 4 << 10

// fillIn puts a file in place of each %s in a line. %%s stands for %s itself.
func fillIn(line, file string) string {
	return strings.NewReplacer("%%s", "%s", "%s", shellword.Quote(file)).Replace(line)
}

func namesFile(line string) bool { return strings.Contains(strings.ReplaceAll(line, "%%s", ""), "%s") }

// quotesFile reports whether a line has %s where the quotes of fillIn do not protect it, or cannot be parsed.
func quotesFile(line string) (found bool) {
	script, err := syntax.NewParser().Parse(strings.NewReader(line), "")
	if err != nil {
		return true
	}
	syntax.Walk(script, func(n syntax.Node) bool {
		var quoted syntax.Node
		switch n := n.(type) {
		case *syntax.SglQuoted, *syntax.DblQuoted:
			quoted = n
		case *syntax.CmdSubst:
			if n.Backquotes {
				quoted = n
			}
		case *syntax.Redirect:
			if n.Hdoc != nil {
				quoted = n.Hdoc
			}
		}
		if quoted != nil && namesFile(line[quoted.Pos().Offset():quoted.End().Offset()]) {
			found = true
		}
		return true
	})
	return found
}

// runCommand runs a line of the shell. Its error lacks the output, because logs keep errors for good.
func (c *Change) runCommand(ctx context.Context, what, line string) error {
	late := fmt.Errorf("not done within %s", phrase.Duration(callargs.GuardCommandTime))
	limited, stop := context.WithTimeoutCause(ctx, callargs.GuardCommandTime, late)
	defer stop()

	var output tail.Buffer
	command := process.Tool(c.env, "/bin/sh", "-c", line)
	command.Stdout = output.Tee(maxLog, nil)
	command.Stderr = command.Stdout
	command.DiscardLater = true // apply may start a daemon.
	_, err := process.System.Run(limited, command)
	if err == nil {
		return nil
	}

	log, _ := output.Since(0, maxLog)
	c.noteLog(ctx, string(log))
	return fmt.Errorf("%s failed: %s", what, shorten(cmp.Or(context.Cause(limited), err)))
}

// noteLog keeps the first log, which explains the failure. A validator quotes the lines that it dislikes.
func (c *Change) noteLog(ctx context.Context, log string) {
	if c.out.Log != "" || log == "" {
		return
	}
	log = strings.ReplaceAll(log, "\r\n", "\n") // sshd writes CRLF.
	c.out.Log = strings.ToValidUTF8(strings.TrimSpace(log), "\ufffd")

	for _, it := range c.record.Items {
		if mode := it.entry.As.Mode; it.Staged != "" && mode != nil && closedfile.HasClosedMode(*mode) {
			closedfile.Note(ctx, closedfile.Shown)
		}
	}
	for _, file := range c.checked {
		closedfile.NoteShown(ctx, file)
	}
}

// validateEach runs a validator with %s on each file of the order, as it will be after the change.
func (c *Change) validateEach(ctx context.Context) error {
	if !namesFile(c.guard.Validate) {
		return nil
	}
	staged := make(map[string]*item)
	for i := range c.record.Items {
		if it := &c.record.Items[i]; it.Staged != "" {
			staged[string(it.Path)] = it
		}
	}

	for _, file := range c.checked {
		validate := func(standIn string) error {
			word := addUnitName(c.guard.Validate, standIn, file)
			if shellword.Quote(word) != word && quotesFile(c.guard.Validate) {
				return fmt.Errorf("the shell would interpret the name %s, because validate has %%s inside quotes; "+
					"remove those quotes", rawText(file))
			}
			line := fillIn(c.guard.Validate, word)
			err := c.runCommand(ctx, "validate of "+rawText(file).String(), line)
			c.out.Log = strings.ReplaceAll(c.out.Log, standIn, rawText(file).String()) // Equal results are folded.
			return err
		}
		var err error
		if it := staged[file]; it != nil {
			err = c.record.withDraft(ctx, it, validate)
		} else {
			err = validate(file)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addUnitName tells systemd-analyze the real name of a unit whose name has a meaning. That needs systemd 250; without
// it, such a stand-in never passes.
func addUnitName(line, standIn, file string) string {
	suffixes := []string{".automount", ".mount", ".path", ".socket", ".swap", ".timer"}
	isNameChecked := slices.Contains(suffixes, path.Ext(file))
	if standIn == file || !isNameChecked || !strings.Contains(line, "systemd-analyze") {
		return standIn
	}
	return standIn + ":" + path.Base(file)
}

// openNearest is like openPlace. If the directory is yet to be made, it takes the nearest one that exists.
func (it *item) openNearest() (_ *place.Place, isElsewhere bool, _ error) {
	own, name := path.Split(string(it.Path))
	for dir := own; ; dir = path.Dir(path.Clean(dir)) {
		at, err := (&item{Path: rawText(path.Join(dir, name))}).openPlace()
		if !errors.Is(err, errNoParent) || dir == "/" {
			return at, dir != own, err
		}
	}
}

// withDraft passes the path of a file with the new content to use. That lies beside the destination, where relative
// includes work and a confined validator may read.
func (r *record) withDraft(ctx context.Context, it *item, use func(path string) error) error {
	at, isElsewhere, err := it.openNearest()
	if err != nil {
		return err
	}
	defer at.Close()

	name := r.nameStandIn(at)
	draft, err := at.Dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		defer func() { _ = at.Dir.Remove(name) }() // The validator may have removed it.
		err = errors.Join(r.writeWhole(ctx, draft, at, it), it.setStandInAccess(draft, isElsewhere), draft.Close())
	}
	if err != nil {
		return fmt.Errorf("write beside %s: %w", it.Path, fileop.Cause(err))
	}
	return use(path.Join(path.Dir(at.Path()), name))
}

// nameStandIn keeps the file's suffix, by which some validators choose the format.
func (r *record) nameStandIn(at *place.Place) string {
	return fmt.Sprintf("%s%.20s", r.nameDraft(), path.Ext(at.Base))
}

// setStandInAccess lets a validator read or run a draft as it could the file. No setuid bit comes before the check.
func (it *item) setStandInAccess(draft *os.File, isElsewhere bool) error {
	const acl = "system.posix_acl_access"
	as := it.entry.As
	as.ModTime = nil
	var attributes map[string][]byte
	if it.Old.Type == blob.File {
		as.Mode = cmp.Or(as.Mode, &it.Old.Mode)
		as.UID = cmp.Or(as.UID, &it.Old.UID)
		as.GID = cmp.Or(as.GID, &it.Old.GID)
		if rights, ok := it.Old.Attributes[acl]; ok { // Without it, the group would get all that its mask allows.
			attributes = map[string][]byte{acl: rights}
		}
	}
	if as.Mode != nil {
		as.Mode = new(as.Mode.Perm())
	}
	if isElsewhere && as.Mode != nil { // The new directory may be closed.
		*as.Mode &= 0o700
	}

	if err := setAccess(draft, as, attributes); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil // An agent that is not root keeps the draft to itself.
}

// writeWhole writes the content that a file has after the change.
func (r *record) writeWhole(ctx context.Context, w io.Writer, at *place.Place, it *item) error {
	if it.IsAppend {
		old, err := it.openOld(at, os.O_RDONLY)
		if err != nil {
			return err
		}
		defer old.Close()
		if err := copyFile(ctx, w, old); err != nil {
			return err
		}
	}
	return r.copyOut(ctx, w, it.Staged)
}
