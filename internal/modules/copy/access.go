package copy

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/user"
	"strconv"
	"syscall"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/names"
	"dominion/internal/sys/place"
)

// ModeOfSource is the PutIn.Mode that gives existing files and directories the manifest's modes.
const ModeOfSource = "source"

const (
	setID  = 0o6000 // setID masks the setuid and setgid bits.
	setGID = 0o2000

	othersEnter = 0o001 // othersEnter lets all users enter a directory.
)

// access is the mode and the owner of a file.
type access struct {
	mode     uint32 // as in chmod(2)
	uid, gid int    // -1: the system chooses
}

func accessOf(info fs.FileInfo) access {
	st := info.Sys().(*syscall.Stat_t)
	return access{mode: uint32(st.Mode) & 0o7777, uid: int(st.Uid), gid: int(st.Gid)}
}

func (a access) fileMode() fs.FileMode {
	mode := fs.FileMode(a.mode & 0o777)
	for i, m := range [...]fs.FileMode{fs.ModeSticky, fs.ModeSetgid, fs.ModeSetuid} {
		if a.mode&(0o1000<<i) != 0 {
			mode |= m
		}
	}
	return mode
}

// firstDirMode returns the mode with which a directory is created. A killed copy may leave it so, and the next one
// keeps it. So it is private only if it would give rights to a group that is not the wanted one.
func (a access) firstDirMode() fs.FileMode {
	if a.gid >= 0 {
		return 0o700
	}
	return fs.FileMode(a.mode)&0o755 | 0o700
}

// draftAs returns the metadata for the draft of an entry.
func (p *putter) draftAs(e *blob.Entry, a access) place.As {
	as := place.As{Mode: new(a.fileMode()), IsModeDefault: p.hasDefaultAccess(e), UID: &a.uid, GID: &a.gid}
	if e.Mtime != noTime {
		as.ModTime = new(time.Unix(0, e.Mtime))
	}
	return as
}

// noTime marks an entry whose time is that of its last change on this machine.
const noTime = math.MinInt64

// markUntimed gives noTime to the entries without a time. In the manifest of one machine, these have no single source
// file, and a program that watches their time must see each change.
func markUntimed(m *blob.Manifest) {
	for i := range m.Entries {
		if m.Entries[i].Mtime == 0 {
			m.Entries[i].Mtime = noTime
		}
	}
}

// hasDefaultAccess reports whether the order asks for no mode and no owner for an entry.
func (p *putter) hasDefaultAccess(e *blob.Entry) bool {
	return p.in.Mode+p.in.Owner+p.in.Group == "" && e.Owner == nil
}

func (a access) sameOwner(b access) bool { return a.uid == b.uid && a.gid == b.gid }

// apply sets the owner, mode and mtime of an open file or directory. It skips chown and chmod if old
// already matches. isDefault is as for place.SetMode.
func (a access) apply(f *os.File, old access, mtime int64, isDefault bool) error {
	if a.uid < 0 && a.gid < 0 { // A needless chmod would clear setgid, unless we are root or in the group.
		a.uid, a.gid = old.uid, old.gid
	}
	if !a.sameOwner(old) {
		if err := f.Chown(a.uid, a.gid); err != nil {
			return err
		}
	}
	if a != old {
		if err := place.SetMode(f, a.fileMode(), isDefault); err != nil {
			return err
		}
	}
	if mtime == noTime {
		return nil
	}
	return place.SetTime(f, time.Unix(0, mtime))
}

// lookUp resolves the mode, owner and group that the order names.
func (p *putter) lookUp() (err error) {
	if p.in.Mode != "" && p.in.Mode != ModeOfSource {
		mode, err := strconv.ParseUint(p.in.Mode, 8, 12)
		if err != nil {
			return call.Errorf(call.Invalid, "mode %.10q is not valid: expected octal digits, such as 0644", p.in.Mode)
		}
		p.ordered.mode = uint32(mode)
	}
	if p.in.Owner != "" {
		p.ordered.uid, err = names.UID(p.ctx, p.env, p.in.Owner)
	}
	if p.in.Group != "" && err == nil {
		p.ordered.gid, err = names.GID(p.ctx, p.env, p.in.Group)
	}
	return err
}

// wanted decides the mode and owner of an entry. old is the existing file or directory, or
// nil; replaced reports whether a new file takes its place.
func (p *putter) wanted(e *blob.Entry, old fs.FileInfo, replaced bool) access {
	var a access
	if old != nil {
		a = accessOf(old)
	} else {
		a = inheritAccess(e, p.inheritance())
	}
	if e.Owner != nil {
		known, ok := p.owners[*e.Owner]
		if !ok { // Each lookup reads the machine's lists of users and groups.
			known.uid, known.gid = ids(e.Owner)
			p.owners[*e.Owner] = known
		}
		a.uid, a.gid = known.uid, known.gid
	}
	if p.in.Owner != "" {
		a.uid = p.ordered.uid
	}
	if p.in.Group != "" {
		a.gid = p.ordered.gid
	}
	switch {
	case e.Type == blob.File && p.in.Mode != "" && p.in.Mode != ModeOfSource:
		a.mode = p.ordered.mode
	case e.Owner != nil:
		a.mode = e.Mode
	case p.in.Mode == ModeOfSource && e.Type == blob.Dir:
		a.mode = e.Mode&^setID | a.mode&setGID // As after chmod(1), the directory goes on passing its group on.
	case p.in.Mode == ModeOfSource:
		a.mode = e.Mode &^ setID
	case e.Type == blob.File && old != nil && (replaced || !a.sameOwner(accessOf(old))):
		a.mode &^= setID // the kernel drops these bits on a write or a chown, too
	}
	if e.Type == blob.Dir && old == nil { // Whoever may read the files must be able to reach them.
		readers := p.ordered.mode & 0o444
		if e.Mode&othersEnter == 0 { // The mode is for files, and opens no directory that is closed in the source.
			readers &^= 0o004
		}
		a.mode |= readers | readers>>2
	}
	return a
}

// inheritAccess returns the access of a new entry, if the order names none.
func inheritAccess(e *blob.Entry, from place.Inheritance) access {
	a := access{mode: e.Mode &^ setID &^ uint32(from.Denied), uid: -1, gid: -1}
	if e.Type == blob.Dir && from.Setgid != 0 {
		a.mode |= setGID
	}
	return a
}

// inheritance returns what the walk's current directory passes on.
func (p *putter) inheritance() place.Inheritance {
	if len(p.stack) == 0 {
		return p.fromParent
	}
	return p.stack[len(p.stack)-1].inheritance
}

// wantedNow decides again when a file's bytes have arrived. Someone may have changed its mode or owner meanwhile.
func (p *putter) wantedNow(at *place.Place, c change) access {
	if c.old != nil {
		if now, err := at.Lstat(); err == nil && now.Mode().IsRegular() {
			return p.wanted(c.entry, now, true)
		}
	}
	return c.to
}

// ids returns an owner's uid and gid on this machine.
func ids(o *blob.Owner) (uid, gid int) {
	uid, gid = int(o.UID), int(o.GID)
	if u, err := user.Lookup(o.User); err == nil && o.User != "" {
		if n, err := strconv.Atoi(u.Uid); err == nil {
			uid = n
		}
	}
	if g, err := user.LookupGroup(o.Group); err == nil && o.Group != "" {
		if n, err := strconv.Atoi(g.Gid); err == nil {
			gid = n
		}
	}
	return uid, gid
}

// ownerText returns USER:GROUP. It omits a part that the system chooses.
func (p *putter) ownerText(a access) string {
	uid, gid := uint32(max(a.uid, 0)), uint32(max(a.gid, 0))
	known := names.Learn(p.ctx, p.env, []uint32{uid}, []uint32{gid})
	switch {
	case a.gid < 0:
		return known.User(uid)
	case a.uid < 0:
		return ":" + known.Group(gid)
	}
	return fmt.Sprintf("%s:%s", known.User(uid), known.Group(gid))
}
