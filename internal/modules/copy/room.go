package copy

import (
	"fmt"
	"os"
	"path"
	"syscall"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/place"
)

// maxBlockSize is the unit in which most file systems give room to a file. Those that report a larger one, as NFS
// and ZFS do, mean the best size for a write.
const maxBlockSize = 4 << 10

// room is what is left of a file system at some point of a copy.
type room struct {
	free     int64 // free counts the bytes that every user may take.
	reserved int64 // reserved counts the further bytes that this process may take.

	blockSize   int64
	mayCompress bool
}

// checkRoom refuses a copy that would fill a file system halfway through. It follows the order of the walk, in which a
// new file is complete before the old one frees its room. Deletions come last, so they free nothing. If the file
// system may compress, the copy may still fit, so it only gets a warning.
func (p *putter) checkRoom(top *place.Place, m *blob.Manifest) error {
	if len(m.Entries) == 1 && !p.in.DryRun { // One file is replaced completely, or not at all.
		return nil
	}
	folders := folderStack{top: top}
	defer folders.leave(0)
	disks := make(roomByDevice)
	roomIn := map[string]*room{".": disks.findRoom(top.Dir)}
	plenty := m.Bytes + maxBlockSize*int64(len(m.Entries)) // With so much room, no file needs to be compared.

	for i := range m.Entries {
		e := &m.Entries[i]
		r := roomIn[path.Dir(e.Path)]
		size := e.Size
		if e.Type == blob.Dir {
			if r != nil && r.free >= plenty && disks.isOn(r, folders.findPlace(e.Path)) {
				roomIn[e.Path] = r
				continue
			}
			if dir := folders.enter(e.Path); dir != nil {
				roomIn[e.Path] = disks.findRoom(dir.Root)
				continue
			}
			roomIn[e.Path] = r
			size = 1 // A new directory takes one block.
		}
		if r == nil || r.free >= plenty {
			continue
		}
		isKept, freed := p.inspectOld(folders.findPlace(e.Path), e)
		if isKept || e.Sparse { // The need of a sparse file shows only while it is written.
			continue
		}

		need := r.roundToBlocks(size)
		lacking := need - r.free
		if e.Size <= blob.MaxPacked { // Package download keeps larger files out of the reserve.
			lacking -= r.reserved
		}
		if lacking > 0 && !r.mayCompress {
			return call.Errorf(call.Failed, "no space left on the disk for the whole copy, so nothing was written: "+
				"%s needs %d more bytes", p.pathOf(e), lacking)
		}
		if lacking > 0 && p.lackOfRoom == "" {
			p.lackOfRoom = fmt.Sprintf("there is enough disk space only if the file system compresses the copy: "+
				"uncompressed, %s needs %d more bytes", p.pathOf(e), lacking)
		}
		r.free += r.roundToBlocks(freed) - need
	}
	return nil
}

// inspectOld reports whether the file at a place has the content of an entry, and how many bytes its replacement frees.
// at is nil if its directory is missing. The walk reports all errors.
func (p *putter) inspectOld(at *place.Place, e *blob.Entry) (isKept bool, freed int64) {
	if at == nil || e.Type != blob.File {
		return false, 0
	}
	old, err := at.Lstat()
	if err != nil || !old.Mode().IsRegular() {
		return false, 0
	}
	if place.Links(old) == 1 {
		freed = old.Size()
	}
	isKept, err = p.same(at, old, e)
	if c := (change{entry: e, old: old, to: p.wanted(e, old, false)}); !c.settled() && c.needsRewrite(at, old) {
		isKept = false
	}
	return isKept || err != nil, freed
}

func (r *room) roundToBlocks(size int64) int64 {
	return (size + r.blockSize - 1) / r.blockSize * r.blockSize
}

type roomByDevice map[uint64]*room

// isOn reports whether a place is a directory on the file system of r, without opening it. at may be nil.
func (known roomByDevice) isOn(r *room, at *place.Place) bool {
	if at == nil {
		return false
	}
	info, err := at.Lstat()
	return err == nil && info.IsDir() && known[uint64(info.Sys().(*syscall.Stat_t).Dev)] == r
}

// findRoom returns nil if the file system of a directory does not tell its room.
func (known roomByDevice) findRoom(dir *os.Root) *room {
	var disk syscall.Statfs_t
	info, err := dir.Stat(".")
	if err != nil {
		return nil
	}
	device := uint64(info.Sys().(*syscall.Stat_t).Dev)
	if known[device] == nil && syscall.Statfs(dir.Name(), &disk) == nil && disk.Blocks > 0 {
		known[device] = &room{
			free:        int64(disk.Bavail) * int64(disk.Bsize),
			blockSize:   min(max(int64(disk.Bsize), 1), maxBlockSize),
			mayCompress: diskfree.MayCompress(dir.Name()),
		}
		if os.Geteuid() == 0 {
			known[device].reserved = int64(disk.Bfree-disk.Bavail) * int64(disk.Bsize)
		}
	}
	return known[device]
}
