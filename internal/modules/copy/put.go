package copy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/download"
	"dominion/internal/modules/guarded"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/place"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// progressEvery is the interval between progress reports.
const progressEvery = 500 * time.Millisecond

// putter writes the files of one manifest.
type putter struct {
	ctx   context.Context //nolint:containedctx // of the one call that it is for
	env   *module.Env
	in    callargs.PutIn
	out   PutOut
	stack []*level
	buf   []byte
	batch *batch // It is nil if each file is written when the walk meets it.

	underWay []*batch // underWay has the full batches that are not finished, the oldest first.

	source *download.Source
	ahead  lookahead

	// guard is nil unless the copy is guarded. The walk then only plans, as in a dry run.
	guard *guarded.Change

	deletion *deletion // deletion is nil unless the order deletes.

	fromParent place.Inheritance // fromParent is what the directory above top passes on.

	top      string // in.Path, with links resolved
	ordered  access // in.Mode, in.Owner and in.Group as numbers, where they are given
	failed   failures
	listed   int   // bytes of out.Changes
	compared int64 // bytes that were pulled for diffs
	owners   map[blob.Owner]access

	lackOfRoom string   // lackOfRoom says why the copy fits only if it is compressed, or is empty.
	opened     []string // opened has the private directories that the order's mode opens to all users.

	hasClosedFile bool
	isBelowClosed bool // isBelowClosed reports whether some user cannot enter a directory above top.

	have   int64 // bytes of the finished files and of the current one
	walked int   // It counts the regular files that the walk has passed.
	told   time.Time
}

// level is a directory that the walk is in.
type level struct {
	entry   *blob.Entry
	root    *place.Folder // nil: it does not exist, and nothing is written
	set     *access       // applied with the mtime after its last entry; nil: no change
	pending *change       // recorded when set has been applied
	failed  bool          // its entries are skipped

	existed  bool
	isClosed bool // isClosed reports whether some user cannot enter the directory at present.

	inheritance place.Inheritance // inheritance is what the directory passes on.
}

func put(ctx context.Context, env *module.Env, in callargs.PutIn) (PutOut, error) {
	if err := in.ChooseManifest(env.Machine); err != nil {
		return PutOut{}, err
	}
	p := &putter{ctx: ctx, env: env, in: in, buf: make([]byte, 128<<10), owners: make(map[blob.Owner]access)}
	p.guard = guarded.Find(ctx)
	err := p.putAndDelete()
	p.out.Failed = p.failed.named
	p.out.Warning = p.describeWarnings()
	return p.out, err
}

// writes reports whether the walk itself changes the destination.
func (p *putter) writes() bool { return !p.in.DryRun && p.guard == nil }

func (p *putter) put() (err error) {
	if p.source, err = download.NewSource(p.env); err != nil {
		return err
	}
	if err := p.lookUp(); err != nil {
		return err
	}
	m, err := p.source.ReadManifest(p.ctx, p.in.Manifest, p.in.ManifestSize)
	if err != nil {
		return err
	}
	if p.in.Manifests != nil {
		markUntimed(m)
	}
	at, err := follow(p.in.Path, p.in.Escaped)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; create the destination's directory first: dominion call TARGET file.mkdir DIR "+
			"parents=true", err)
	}
	if err != nil {
		return err
	}
	defer at.Close()
	p.top = at.Path()
	name, _ := blob.UnescapeName(p.in.Path, p.in.Escaped) // follow has accepted it.
	if p.out.RealPath, err = at.CheckFinalLink(name); err != nil {
		return call.Errorf(call.Failed, "%v", err)
	}
	p.isBelowClosed = closedfile.IsClosed(path.Dir(p.top))
	if err := p.prepareDeletion(at, m); err != nil {
		return err
	}
	if p.fromParent, err = place.ReadInheritance(at.Dir); err != nil {
		return fmt.Errorf("read the default ACL for %s: %w", p.top, err)
	}
	if m.Entries[0].Type != blob.Dir && p.writes() {
		download.RemoveLeftovers(at.Dir)
	}
	if p.deletion == nil || !p.deletion.isCleared {
		if err := p.checkRoom(at, m); err != nil {
			return err
		}
	}
	keepsOrder := p.reports() || !p.writes() // A report and a plan list the changes in the manifest's order.
	if len(m.Entries) > blob.MinPack && !keepsOrder {
		p.batch = newBatch()
	}
	p.ahead = lookahead{manifest: m}
	defer p.source.Close()
	defer p.closeAll()
	for i := range m.Entries {
		if err := p.ctx.Err(); err != nil {
			return context.Cause(p.ctx)
		}
		if err := p.entry(at, &m.Entries[i]); err != nil {
			if i == 0 || endsCall(p.ctx, err) {
				return err
			}
			p.failed.add(err)
			p.skip(&m.Entries[i])
		}
		if p.guard != nil && p.guard.Err() != nil {
			return p.guard.Err()
		}
		if m.Entries[i].Type == blob.File {
			p.walked++
		}
	}
	if err := p.writeBatch(0); err != nil {
		return err
	}
	p.leave(0)
	p.reportProgress(true)
	return p.failed.err()
}

// follow unescapes and resolves the path of an order.
func follow(text string, escaped bool) (*place.Place, error) {
	name, err := blob.UnescapeName(text, escaped)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "field path: %v", err)
	}
	return place.Follow(name)
}

// entry applies one entry of the manifest.
func (p *putter) entry(top *place.Place, e *blob.Entry) error {
	at := top
	if e.Path != "." {
		up := path.Dir(e.Path)
		n := len(p.stack)
		for n > 0 && p.stack[n-1].entry.Path != up {
			n--
		}
		p.leave(n)
		if p.batch != nil && p.batch.isFull() {
			if err := p.writeBatch(maxCommitting); err != nil {
				return err
			}
		}
		dir := p.stack[n-1] // the manifest was validated, so the parent is on the stack
		if dir.failed || p.isSpared(e) {
			p.skip(e)
			return nil
		}
		if dir.root == nil {
			return p.missing(e)
		}
		var err error
		if at, err = dir.root.In(path.Base(e.Path)); err != nil {
			return err
		}
	}
	if p.isBlocked(at, e) {
		return p.postpone(e)
	}
	switch e.Type {
	case blob.Dir:
		return p.dir(at, e)
	case blob.Link:
		return p.link(at, e)
	}
	return p.file(at, e)
}

// skip makes the walk pass over the entries of a directory.
func (p *putter) skip(e *blob.Entry) {
	if e.Type == blob.Dir {
		p.stack = append(p.stack, &level{entry: e, failed: true})
	}
}

// missing records a directory that a dry run does not create, or an entry below one.
func (p *putter) missing(e *blob.Entry) error {
	switch e.Type {
	case blob.File:
		p.noteGuardedFile(e)
		return p.replace(nil, change{entry: e, content: true})
	case blob.Dir:
		p.stack = append(p.stack, &level{entry: e, inheritance: p.inheritance()})
	}
	p.record(change{entry: e, to: p.wanted(e, nil, false)})
	return nil
}

// leave finishes the directories from stack[n] on, as soon as no file waits.
func (p *putter) leave(n int) {
	for _, l := range slices.Backward(p.stack[n:]) {
		if p.batch != nil && len(p.batch.files)+len(p.underWay) > 0 {
			p.batch.left = append(p.batch.left, l)
		} else {
			p.closeLevel(l, true)
		}
	}
	p.stack = p.stack[:n]
}

// closeAll closes the directories that an error has left open.
func (p *putter) closeAll() {
	for len(p.underWay) > 0 {
		_ = p.finishOldestBatch(context.Canceled) // The call has its error already.
	}
	if p.batch != nil {
		p.stack = append(p.stack, p.batch.left...)
	}
	for _, l := range p.stack {
		p.closeLevel(l, false)
	}
}

// closeLevel closes a directory. If set is true, it first sets its owner, mode and mtime.
func (p *putter) closeLevel(l *level, set bool) {
	if l.root == nil {
		return
	}
	if set && l.set != nil {
		if err := p.setDirMetadata(l); err != nil {
			p.failed.add(err)
		}
	}
	l.root.Close()
}

// dir enters a directory, after creating it if necessary.
func (p *putter) dir(at *place.Place, e *blob.Entry) error {
	old, err := at.Lstat()
	if errors.Is(err, fs.ErrNotExist) {
		if !p.writes() {
			return p.missing(e)
		}
		err = at.Mkdir(p.wanted(e, nil, false).firstDirMode())
		if errors.Is(err, fs.ErrExist) { // another machine on a shared file system
			old, err = at.Lstat()
		}
	}
	if err != nil {
		return err
	}
	l := &level{entry: e, existed: old != nil, inheritance: p.inheritance()}
	if l.root, err = at.OpenFolder(); err != nil {
		if old == nil { // The next copy would keep the mode of an existing directory.
			_ = at.Dir.Remove(at.Base)
		}
		return err
	}
	if old != nil {
		l.isClosed = closedfile.HasClosedMode(old.Mode())
		if l.inheritance, err = l.root.ReadInheritance(); err != nil {
			l.root.Close()
			return fmt.Errorf("read the default ACL of %s: %w", p.pathOf(e), err)
		}
	}
	if old != nil && p.writes() {
		download.RemoveLeftoversOf(l.root)
	}
	if old != nil && e.Path == "." {
		p.stack = append(p.stack, l)
		return nil
	}
	c := change{entry: e, old: old, to: p.wanted(e, old, false)}
	if p.writes() {
		l.set = &c.to
	}
	if old == nil { // set now, so that an interrupted copy leaves a usable directory
		first := c.to
		if os.Geteuid() != 0 { // Only root can fill a read-only directory.
			first.mode |= 0o700
		}
		if err := p.setDirMetadata(&level{entry: e, root: l.root, set: &first}); err != nil {
			l.root.Close()
			return errors.Join(err, at.Dir.Remove(at.Base))
		}
		made, err := l.root.File().Stat()
		l.isClosed = err != nil || closedfile.HasClosedMode(made.Mode())
	}
	switch {
	case old == nil, !p.writes() && !c.settled():
		p.record(c)
	case !c.settled():
		l.pending = &c
	}
	p.stack = append(p.stack, l)
	return nil
}

// setDirMetadata sets a directory's owner, mode and mtime.
func (p *putter) setDirMetadata(l *level) error {
	f := l.root.File()
	info, err := f.Stat()
	if err == nil && l.existed { // Someone may have changed its mode or owner since the walk entered it.
		l.set = new(p.wanted(l.entry, info, false))
	}
	if err == nil {
		err = l.set.apply(f, accessOf(info), l.entry.Mtime, p.hasDefaultAccess(l.entry))
	}
	if err != nil {
		return fmt.Errorf("change %s: %w", p.pathOf(l.entry), err)
	}
	if l.pending != nil {
		p.record(*l.pending)
	}
	return nil
}

// reportProgress reports progress, at most once per progressEvery unless now is set.
func (p *putter) reportProgress(now bool) {
	if p.env.Stdout == nil || !now && time.Since(p.told) < progressEvery {
		return
	}
	p.told = time.Now()
	done := Progress{Have: p.have, Files: p.walked}
	for _, b := range slices.Concat(p.underWay, []*batch{p.batch}) {
		if b != nil {
			done.Have = max(done.Have-b.bytes, 0)
			done.Files = max(done.Files-len(b.files), 0)
		}
	}
	if b, err := json.Marshal(done); err == nil {
		_, _ = p.env.Stdout.Write(append(b, '\n')) // the reader may be gone
	}
}
