package fetch

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"dominion/blob"
	"dominion/internal/modules/copy"
	"dominion/internal/sys/fileop"
	"dominion/internal/sys/place"
)

// minResume is the size of the smallest file whose transfer can be resumed.
const minResume = 1 << 20

// receiver writes one machine's files into that machine's own directory. Nothing that the machine sends
// can make it write outside.
type receiver struct {
	dir  string
	path string // the requested path, below dir

	selection   copy.Selection
	variant     string                  // variant tells the notes of different selections apart.
	hasExpanded bool                    // hasExpanded is for Writer.HasExpanded.
	local       *localCopy              // local is nil unless the machine was told what is here.
	screen      func(name string) error // screen is Writer.Screen, and refusal its error.
	refusal     error

	root *os.Root
	err  error // once set, further input is ignored
	done bool  // the end frame has arrived

	unwritten      int // files and directories that could not be written here
	firstUnwritten error

	head   []byte // a partial frame header or digest
	frame  *copy.Frame
	file   *os.File // the file of frame; if nil, the frame's bytes are dropped
	part   string   // This is the name of file, in folder.
	folder *os.Root
	noted  bool  // the next fetch can resume the part
	left   int64 // bytes of the frame still to come
	at     int64
	sum    hash.Hash

	inheritances map[string]place.Inheritance // inheritances has those of the folders of openFolder, by name.

	folders  map[string]*os.Root // They stay open until commitReady.
	changed  map[string]bool     // changed has the folders with new names or modes, until syncChanged.
	ready    []readyFile
	underWay *commit
	files    int // It counts the files that have arrived.
}

func newReceiver(dir, machine, asked string) *receiver {
	return &receiver{
		dir: filepath.Join(dir, machine), path: asked, changed: make(map[string]bool),
		folders: make(map[string]*os.Root), inheritances: make(map[string]place.Inheritance),
	}
}

func (r *receiver) fail(err error) {
	if r.err == nil && !r.done {
		r.err = err
	}
}

// Problem describes why the transfer is incomplete. It returns "" if everything arrived.
func (r *receiver) Problem() string {
	switch {
	case r.err != nil:
		return r.err.Error()
	case r.unwritten == 1:
		return r.firstUnwritten.Error()
	case r.unwritten > 1:
		return fmt.Sprintf("%v, and %d more could not be written", r.firstUnwritten, r.unwritten-1)
	case !r.done:
		return "the transfer did not finish"
	}
	return ""
}

// skip gives up one file or directory if err is not nil. The other files go on.
func (r *receiver) skip(name string, err error) {
	if err == nil {
		return
	}
	r.countUnwritten(name, err)
	r.discard()
}

func (r *receiver) countUnwritten(name string, err error) {
	if r.unwritten++; r.unwritten == 1 {
		r.firstUnwritten = fmt.Errorf("write %s: %w", r.name(name), err)
	}
}

// discard removes the partial file that is being written, if any.
func (r *receiver) discard() {
	if r.file != nil {
		_ = r.folder.Remove(r.part) // the next fetch replaces a leftover part
		r.file.Close()
		r.file = nil
	}
}

func (r *receiver) close() {
	if !r.noted {
		r.discard()
	}
	if r.file != nil {
		r.file.Close()
		r.file = nil
	}
	r.commitReady()
	if r.root != nil {
		r.syncChanged()
		r.root.Close()
		r.root = nil
	}
}

// take consumes the next bytes that the machine sent.
func (r *receiver) take(b []byte) {
	for len(b) > 0 && r.err == nil {
		if r.done {
			r.err = errors.New("the machine sent data after the end of the transfer")
			return
		}
		n, err := r.consumeSome(b)
		if err != nil {
			r.err = err
			r.close()
			return
		}
		b = b[n:]
	}
}

// consumeSome consumes at least one byte of b and returns the count.
func (r *receiver) consumeSome(b []byte) (int, error) {
	switch {
	case r.frame == nil:
		return r.header(b)
	case r.left > 0:
		n := int(min(int64(len(b)), r.left))
		if r.left -= int64(n); r.file != nil {
			r.skip(r.frame.Path, r.retryWithRoom(func() error { return r.write(b[:n]) }))
		}
		return n, nil
	}
	n := min(sha256.Size-len(r.head), len(b))
	if r.head = append(r.head, b[:n]...); len(r.head) < sha256.Size {
		return n, nil
	}
	err := r.finish(blob.Digest(r.head))
	r.head, r.frame = nil, nil
	return n, err
}

// header consumes bytes of a frame header.
func (r *receiver) header(b []byte) (int, error) {
	before := len(r.head)
	r.head = append(r.head, b[:min(len(b), copy.MaxFrame+binary.MaxVarintLen64)]...)
	length, n := binary.Uvarint(r.head)
	if n < 0 || length > copy.MaxFrame || n == 0 && len(r.head) >= binary.MaxVarintLen64 {
		return 0, errFrame
	}
	if n == 0 || uint64(len(r.head)-n) < length {
		return len(r.head) - before, nil
	}
	end := n + int(length)
	f := new(copy.Frame)
	if err := json.Unmarshal(r.head[n:end], f); err != nil {
		return 0, errFrame
	}
	r.head = nil
	return end - before, r.begin(f)
}

var errFrame = errors.New("the machine sent malformed data")

// begin starts the file or directory that f describes, or ends the transfer.
func (r *receiver) begin(f *copy.Frame) (err error) {
	if f.End {
		if f.Unchanged {
			if err := r.checkUnchanged(); err != nil {
				return err
			}
		}
		r.done = true
		r.commitReady() // The note may name a file that has shrunk and is among them.
		r.removeResumeNote("")
		r.close()
		return nil
	}
	if f.Path, err = blob.UnescapeName(f.Path, f.Escaped); err != nil {
		return errFrame
	}
	if err := blob.CheckPath(f.Path); err != nil || f.Size < 0 || f.Offset < 0 || f.Offset > f.Size || f.Mode > 0o777 || f.Type != blob.File && f.Type != blob.Dir {
		return errFrame
	}
	if err := r.admit(f); err != nil {
		return err
	}
	if err := r.openRoot(); err != nil {
		return err
	}
	name := r.name(f.Path)
	if f.Type == blob.Dir {
		r.skip(f.Path, r.makeDir(name, f))
		return nil
	}
	r.frame, r.at, r.left, r.sum = f, f.Offset, f.Size-f.Offset, sha256.New()
	r.skip(f.Path, r.retryWithRoom(func() error { return r.open(name) }))
	return nil
}

// openRoot creates and opens the machine's directory, once.
func (r *receiver) openRoot() (err error) {
	if r.root != nil {
		return nil
	}
	if err := createLocalDir(r.dir); err != nil {
		return err
	}
	r.root, err = os.OpenRoot(r.dir)
	return err
}

// name returns the local path of p, relative to the machine's directory.
func (r *receiver) name(p string) string {
	return path.Join(strings.TrimPrefix(r.path, "/"), p)
}

// partOf returns the temporary name of an incomplete file.
func partOf(name string) string {
	sum := sha256.Sum256([]byte(name))
	return path.Join(path.Dir(name), ".dominion-"+hex.EncodeToString(sum[:8])+".part")
}

// open opens the partial file and prepares to write it from offset r.at.
func (r *receiver) open(name string) (err error) {
	if r.file != nil { // An attempt that found no room for the note still has the lock.
		r.file.Close()
		r.file = nil
	}
	if r.frame.Size >= minResume {
		r.commitReady() // A note for resuming says that all earlier files are in place.
	}
	r.commitIfFull()
	if r.folder, _, err = r.openFolder(path.Dir(name)); err != nil {
		return err
	}
	r.part, r.noted = path.Base(partOf(name)), false
	if r.at == 0 {
		if r.file, err = createPart(r.folder, r.part); err != nil {
			return err
		}
		return r.note()
	}
	f, err := lockPart(r.folder, r.part, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	r.file = f
	if n, err := io.Copy(r.sum, io.LimitReader(f, r.at)); err != nil || n != r.at {
		return fmt.Errorf("the transfer resumes at byte %d of %s, but the local file has only %d bytes: %v",
			r.at, r.frame.Path, n, err)
	}
	if err := f.Truncate(r.at); err != nil {
		return err
	}
	return r.note()
}

func (r *receiver) write(b []byte) error {
	var err error
	if r.frame.Sparse {
		err = blob.WriteSparse(r.file, b, r.at)
	} else {
		_, err = r.file.WriteAt(b, r.at)
	}
	if err != nil {
		return err
	}
	fileop.WriteBehind(r.file, r.at, r.at+int64(len(b)))
	r.sum.Write(b)
	r.at += int64(len(b))
	return nil
}

// finish lets the file wait for commitReady if its digest matches.
func (r *receiver) finish(d blob.Digest) error {
	if r.file == nil || d == (blob.Digest{}) { // the machine resends a withdrawn file, or names it in its result
		r.discard()
		return nil
	}
	if blob.Digest(r.sum.Sum(nil)) != d {
		r.discard()
		return fmt.Errorf("the received content of %s does not match its checksum", r.frame.Path)
	}
	r.skip(r.frame.Path, r.addReady())
	return nil
}

// notePath returns the name of the note that records which file is partly fetched.
func notePath(asked string) string {
	sum := sha256.Sum256([]byte(asked))
	return ".dominion-fetch-" + hex.EncodeToString(sum[:8])
}

// note records the current file if it is worth resuming. The note never moves past a missing file, because
// a resumed fetch skips all files before the noted one.
func (r *receiver) note() error {
	if r.frame.Size < minResume || r.frame.Gap || r.unwritten > 0 {
		return nil
	}
	r.removeResumeNote(r.frame.Path)
	r.noted = true
	text := copy.Resume{Size: r.frame.Size, Mtime: r.frame.Mtime, Path: r.frame.Path}.String()
	return r.root.WriteFile(notePath(r.path+r.variant), []byte(text), 0o600)
}

// removeResumeNote removes the note. It removes the noted part too, unless that belongs to the file
// keep: the machine may have lost the file since the last fetch broke off.
func (r *receiver) removeResumeNote(keep string) {
	if r.root == nil {
		return
	}
	if n, ok := readNote(r.root, r.path+r.variant); ok && n.Path != keep {
		_ = removePart(r.root, partOf(r.name(n.Path))) // a file that arrived has no part
	}
	_ = r.root.Remove(notePath(r.path + r.variant)) // small files leave no note
}

func readNote(root *os.Root, asked string) (n copy.Resume, ok bool) {
	b, err := root.ReadFile(notePath(asked))
	if err == nil {
		n, err = copy.ParseResume(string(b))
	}
	return n, err == nil && blob.CheckPath(n.Path) == nil
}

// resumeOf returns the position from which a machine should resume.
func resumeOf(dir, asked, variant string) (text string, ok bool) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", false
	}
	defer root.Close()
	n, ok := readNote(root, asked+variant)
	if !ok {
		return "", false
	}
	name := path.Join(strings.TrimPrefix(asked, "/"), n.Path)
	if st, err := root.Lstat(partOf(name)); err == nil && st.Mode().IsRegular() && st.Size() <= n.Size {
		n.Offset = st.Size()
		return n.String(), true
	}
	if _, err := root.Lstat(name); err == nil { // this file is complete, but later ones are missing
		n.Offset = 0
		return n.String(), true
	}
	return "", false
}
