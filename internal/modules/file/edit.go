package file

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/guarded"
	"dominion/internal/modules/nextstart"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/place"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Result is the answer of methods that change a file's content.
type Result struct {
	Changed  bool   `json:"changed" doc:"whether anything was changed, or would be"`
	Created  bool   `json:"created,omitempty" doc:"the file did not exist before"`
	RealPath string `json:"real_path,omitempty" doc:"the file that was written, if the path is a symbolic link"`
	Replaced int    `json:"replaced,omitempty" doc:"for replace: the number of lines that were replaced by other text"`
	Size     int64  `json:"size" doc:"the file's new size in bytes"`
	SHA256   string `json:"sha256,omitempty" doc:"digest of the new content, in hexadecimal; append omits it if the file exceeds 4 MiB, or grew meanwhile"`
	Diff     string `json:"diff,omitempty" doc:"unified diff of a text file up to 4 MiB; with dry_run or diff only, and not in a private order"`
	DiffCut  uint64 `json:"diff_cut,omitempty" doc:"number of bytes omitted from the diff"`
	NoDiff   string `json:"no_diff,omitempty" doc:"why a dry run has no diff: some user of the machine cannot read the file"`
	nextstart.Notice
	callargs.GuardOut
}

// LocateOutcome serves guarded.Wrap.
func (r *Result) LocateOutcome() (*bool, *callargs.GuardOut) { return &r.Changed, &r.GuardOut }

// Show is the input of methods that can show what they change.
type Show struct {
	Diff bool `json:"diff" doc:"show what changes, as dry_run does; also for a file that some user cannot read"`
	Plan
}

// Creation is the input of methods that may create the file that they write.
type Creation struct {
	NewMode string `json:"new_mode" doc:"mode in octal if the file does not exist yet. The default is 0644, and 0600 in a private order; content=@FILE passes on that FILE is closed, and a pipe gives 0600. With unknown, only a private order creates a file" pattern:"(0?[0-7]{3,4}|unknown)?"`
}

// chooseMode gives a new file its mode, unless the order names one for every file. It notes a closed source in e.
func (c Creation) chooseMode(ctx context.Context, e *edit, d resolvedAccess) (resolvedAccess, error) {
	e.hasClosedSource = callargs.IsClosedMode(c.NewMode)
	switch {
	case e.old != nil || d.mode != nil:
	case c.NewMode == callargs.UnknownMode && !textdiff.IsPrivate(ctx):
		return d, call.Errorf(call.Invalid, "%s does not exist, and content from a pipe has no mode; add "+
			"new_mode=0644, or new_mode=0600 for a secret", e.place.Path())
	case c.NewMode != "" && c.NewMode != callargs.UnknownMode:
		mode, err := parseMode(c.NewMode)
		d.mode = &mode
		return d, err
	case textdiff.IsPrivate(ctx):
		d.mode = new(fs.FileMode(0o600))
	}
	return d, nil
}

// edit is a file about to be changed.
type edit struct {
	place  *place.Place
	old    *os.File    // nil: the file does not exist
	info   fs.FileInfo // of old
	unlock func()

	realPath        string // realPath is empty unless the order names a symbolic link.
	hasClosedSource bool
}

// begin locks a file, and opens it for reading. The caller closes the edit.
func begin(ctx context.Context, path string) (*edit, error) {
	if strings.HasSuffix(path, "/") {
		return nil, call.Errorf(call.Invalid, "%s names a directory; add the name of the file", path)
	}
	unlock, err := guarded.Lock(ctx, path)
	if err != nil {
		return nil, err
	}
	p, err := place.Follow(path)
	if err != nil {
		unlock()
		return nil, err
	}

	e := &edit{place: p, unlock: unlock}
	if e.realPath, err = p.CheckFinalLink(path); err != nil {
		e.close()
		return nil, call.Errorf(call.Failed, "%v", err)
	}
	e.old, e.info, err = p.File(os.O_RDONLY)
	if err != nil && !missing(err) {
		e.close()
		return nil, err
	}
	return e, nil
}

func (e *edit) close() {
	if e.old != nil {
		e.old.Close()
	}
	e.place.Close()
	e.unlock()
}

// text returns the old content, or nil if the file does not exist. For a file of more than maxText bytes
// the error wraps errLarge.
func (e *edit) text(ctx context.Context) ([]byte, error) {
	if e.old == nil {
		return nil, nil
	}
	if e.info.Size() > maxText {
		return nil, fmt.Errorf("read %s: %w", e.place.Path(), errLarge)
	}
	if _, err := e.old.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	r := place.Reading(ctx, e.old)
	defer r.Stop()
	b, err := io.ReadAll(io.LimitReader(r, maxText+1))
	if err == nil && len(b) > maxText {
		err = errLarge
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", e.place.Path(), err)
	}
	return b, nil
}

var errLarge = errors.New("the file is too large to edit (the limit is 4 MiB)")

// replace writes content to the file, unless content, mode and owner already match.
func (e *edit) replace(ctx context.Context, content []byte, d resolvedAccess, fresh bool, show Show) (Result, error) {
	nextstart.NoteEdit(ctx, e.place.Path(), d.draftAs(), func([]byte) ([]byte, error) { return content, nil })
	sum := sha256.Sum256(content)
	out := Result{Created: e.old == nil, RealPath: e.realPath, Size: int64(len(content)), SHA256: hex.EncodeToString(sum[:])}
	old, err := e.text(ctx)
	large := errors.Is(err, errLarge)
	if err != nil && !large {
		return Result{}, err
	}
	other := large || !bytes.Equal(old, content)
	out.Changed = out.Created || other || d.differs(e.info)
	out.Warning = e.warnOfLinks(out.Changed)
	isClosed := e.noteClosed(ctx, d)
	if other && !large {
		e.addDiff(ctx, &out, old, content, show, isClosed)
	}
	entry := guarded.Entry{As: d.draftAs(), Fill: guarded.FillWith(content), Verify: d.verify}
	entry.As.New = fresh
	isGuarded := e.plan(ctx, out.Changed, entry)
	if !out.Changed || show.DryRun || isGuarded {
		return out, nil
	}
	if err := e.commit(d, fresh, guarded.FillWith(content)); err != nil {
		return Result{}, err
	}
	return out, nil
}

// plan reports whether the call is a guarded change, and then leaves the writing to that.
func (e *edit) plan(ctx context.Context, isChanged bool, entry guarded.Entry) bool {
	change := guarded.Find(ctx)
	if change == nil {
		return false
	}

	entry.Path = e.place.Path()
	entry.Type = blob.File
	change.NoteFile(entry.Path)
	if isChanged {
		change.Add(ctx, entry)
	}
	return true
}

// addDiff gives a result the diff that show asks for, or the reason why it has none.
func (e *edit) addDiff(ctx context.Context, out *Result, old, content []byte, show Show, isClosed bool) {
	switch wantsDiff := (show.Diff || show.DryRun) && !textdiff.IsPrivate(ctx); {
	case wantsDiff && isClosed && !show.Diff:
		out.NoDiff = "not every user can read the file; to see the diff, add diff=true"
	case wantsDiff:
		out.Diff, out.DiffCut = textdiff.Unified(e.place.Path(), old, content)
	}
}

// noteClosed marks the result, which has the file's digest, if the file or its source is closed, or becomes so. It
// reports whether it did.
func (e *edit) noteClosed(ctx context.Context, d resolvedAccess) bool {
	getsClosedMode := d.mode != nil && closedfile.HasClosedMode(*d.mode)
	if e.hasClosedSource || getsClosedMode {
		closedfile.Note(ctx, closedfile.Shown)
		return true
	}
	return closedfile.NoteShown(ctx, e.place.Path())
}

// warnOfLinks returns a warning if a change separates the file from its other hard links, or else "".
func (e *edit) warnOfLinks(changed bool) string {
	if !changed || e.old == nil || place.Links(e.info) < 2 {
		return ""
	}
	if isMounted, _ := e.place.IsMountPoint(); isMounted { // Such a file is written in place.
		return ""
	}
	return "the other hard links of " + e.place.Path() + " still point to the old file"
}

func (d resolvedAccess) draftAs() place.As { return place.As{Mode: d.mode, UID: d.uid, GID: d.gid} }

// commit writes the new file.
func (e *edit) commit(d resolvedAccess, fresh bool, fill func(to io.Writer) error) error {
	draft, err := e.place.Create()
	if err != nil {
		return err
	}
	defer draft.Discard()
	if err := fill(draft.File); err != nil {
		return fmt.Errorf("write %s: %w", e.place.Path(), err)
	}
	if err := draft.Commit(place.As{Mode: d.mode, UID: d.uid, GID: d.gid, New: fresh}); err != nil {
		return err
	}
	return d.verify(e.place)
}

type writeIn struct {
	Path    string       `json:"path" doc:"absolute path of the file" required:"true" max:"4095"`
	Content module.Bytes `json:"content" doc:"the new content; no newline is added" required:"true" secret:"true"`
	Access
	New    bool   `json:"new" doc:"only write a file that does not exist yet"`
	SHA256 string `json:"sha256" doc:"replace the file only if its current content has this digest, in hexadecimal" pattern:"([0-9a-f]{64})?"`
	Show
	Creation
	callargs.Guard
}

func write(ctx context.Context, env *module.Env, in writeIn) (Result, error) {
	e, err := begin(ctx, in.Path)
	if err != nil {
		return Result{}, err
	}
	defer e.close()
	d, err := in.Access.resolve(ctx, env)
	if err != nil {
		return Result{}, err
	}
	if d, err = in.chooseMode(ctx, e, d); err != nil {
		return Result{}, err
	}
	if in.New && e.old != nil {
		return Result{}, call.Errorf(call.Conflict, "%s exists", e.place.Path())
	}
	if err := e.expect(ctx, in.SHA256); err != nil {
		return Result{}, err
	}
	return e.replace(ctx, in.Content, d, in.New, in.Show)
}

// expect returns a Conflict error unless the file has the given digest. An empty digest skips the check.
func (e *edit) expect(ctx context.Context, digest string) error {
	if digest == "" {
		return nil
	}
	if e.old == nil {
		return call.Errorf(call.Conflict, "%s does not exist; expected a file with the digest %s",
			e.place.Path(), digest)
	}
	got, err := e.digest(ctx)
	if err != nil {
		return err
	}
	if got != digest && closedfile.IsClosed(e.place.Path()) { // The audit log keeps errors.
		return call.Errorf(call.Conflict, "%s does not have the expected digest; see: file.checksum", e.place.Path())
	}
	if got != digest {
		return call.Errorf(call.Conflict, "%s has the digest %s; expected %s", e.place.Path(), got, digest)
	}
	return nil
}

// digest returns the SHA-256 of the current content, or "" if the file does not exist.
func (e *edit) digest(ctx context.Context) (string, error) {
	if e.old == nil {
		return "", nil
	}
	h := sha256.New()
	r := place.Reading(ctx, e.old)
	defer r.Stop()
	if _, err := io.Copy(h, r); err != nil {
		return "", fmt.Errorf("read %s: %w", e.place.Path(), err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
