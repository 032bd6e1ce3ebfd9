package client

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/bundle"
)

// pathFiles is the overlord's upload endpoint; see docs/protocol/files.md.
const pathFiles = "/files/v1/"

// smallFile is the size up to which a file is always hashed before it is sent, which saves a request.
const smallFile = 1 << 20

// SendOptions configure Send.
type SendOptions struct {
	// Owner gives the copies the owners and modes of the source. Otherwise an existing file
	// keeps both, a new file belongs to the agent's user, and none becomes setuid or setgid.
	Owner bool
	// Progress receives the bytes that the overlord has, and the total. The sending goroutine calls it. It
	// may be nil.
	Progress func(sent, all int64)
	// FileProgress is like Progress, but counts the regular files that have been read.
	FileProgress func(done, all int)
	// Reconnect is how long Send retries a broken connection without progress; zero: DefaultReconnect.
	Reconnect time.Duration
	// Retrying receives the error when a broken connection interrupts the progress. It may be nil.
	Retrying func(error)
	// Unreadable receives the error of each file below a directory that cannot be read or
	// keeps changing; Send leaves that file out. Nil: the first such error ends Send.
	Unreadable func(error)
	// Defer lets Send return before a single large file is uploaded, so that machines can read it during its upload.
	// The caller gives the order and then calls Sent.Finish.
	Defer bool
	// Exclude has patterns of files to leave out, as for rsync --exclude.
	Exclude []string
}

// Sent is a file or directory uploaded to the overlord, ready for a copy.put order.
type Sent struct {
	Manifest     blob.Digest
	ManifestSize int64
	Files        int      // entries of the manifest
	Bytes        int64    // of the files
	LeftOut      []string // paths of the devices, sockets and the like that were skipped
	RegularFiles int      // It counts neither directories nor links.

	deferred *deferredFile // It is nil if Send has uploaded everything.
	gaps     sourceGaps
}

// Send uploads a file or a directory tree to the overlord, and resumes if the connection breaks. A file
// that the overlord already has is only read, not sent; the overlord keeps files as long as it has room. A
// file that grows is sent as it was when Send opened it.
func (c *Conn) Send(ctx context.Context, path string, opt SendOptions) (*Sent, error) {
	if opt.Reconnect == 0 {
		opt.Reconnect = DefaultReconnect
	}
	s := &sender{c: c, opt: opt, out: &Sent{}, owners: make(map[[2]uint32]*blob.Owner)}
	path, err := filepath.EvalSymlinks(path) // only the top path may be a link that is followed
	if err != nil {
		return nil, err
	}
	if err := s.walk(path); err != nil {
		return nil, err
	}
	if len(s.paths) == 0 {
		return nil, call.Errorf(call.Invalid, "%s is neither a file nor a directory", path)
	}
	if err := s.files(ctx); err != nil {
		return nil, err
	}
	text, err := s.m.Append(nil)
	if err != nil {
		return nil, fmt.Errorf("send %s: %w", path, err)
	}
	if len(text) > blob.MaxManifest {
		return nil, call.Errorf(call.Invalid, "send %s: the list of its files has %d bytes, more than %d", path, len(text), blob.MaxManifest)
	}
	s.all += int64(len(text))
	d := blob.Digest(sha256.Sum256(text))
	s.addToBatch(&batchFile{digest: d, data: text})
	if err := s.sendBatch(ctx); err != nil {
		return nil, fmt.Errorf("send %s: %w", path, err)
	}
	s.out.Manifest, s.out.ManifestSize, s.out.Files, s.out.Bytes = d, int64(len(text)), len(s.m.Entries), s.m.Bytes
	s.out.RegularFiles = s.countFiles()
	return s.out, nil
}

// sender sends the files of one manifest.
type sender struct {
	c     *Conn
	opt   SendOptions
	out   *Sent
	m     blob.Manifest
	paths []string // of the entries

	owners map[[2]uint32]*blob.Owner // The key is the uid and the gid.
	packer blob.Packer
	pack   []byte // These are the bytes of the packer's current pack.
	batch  batch
	uplink uplink

	done, all  int64 // bytes
	isRetrying bool  // isRetrying reports whether SendOptions.Retrying knows of the present outage.
}

// walk makes the manifest, without digests.
func (s *sender) walk(top string) error {
	return s.walkSource(top, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return s.unreadable(p, err)
		}
		info, err := d.Info()
		if err != nil {
			if err = s.unreadable(p, err); err == nil && d.IsDir() {
				return fs.SkipDir
			}
			return err
		}
		rel, err := filepath.Rel(top, p)
		if err != nil {
			return err
		}
		e := blob.Entry{Path: filepath.ToSlash(rel)}
		switch {
		case info.Mode().IsRegular():
			e.Type, e.Size, e.Sparse = blob.File, info.Size(), blob.Sparse(info)
		case d.IsDir():
			e.Type = blob.Dir
		case info.Mode()&fs.ModeSymlink != 0:
			e.Type = blob.Link
			if e.Target, err = os.Readlink(p); err != nil {
				return s.unreadable(p, err)
			}
		default:
			s.out.LeftOut = append(s.out.LeftOut, p)
			return nil
		}
		if e.Type != blob.Link {
			s.setMetadata(&e, info)
		}
		s.m.Entries, s.paths, s.all = append(s.m.Entries, e), append(s.paths, p), s.all+e.Size
		if len(s.paths) > blob.MaxEntries {
			return call.Errorf(call.Invalid, "%s has more than %d files", top, blob.MaxEntries)
		}
		return nil
	})
}

// setMetadata sets the entry's mode, time and, with opt.Owner, its owner.
func (s *sender) setMetadata(e *blob.Entry, info fs.FileInfo) {
	e.Mode, e.Mtime = uint32(info.Mode().Perm()), info.ModTime().UnixNano()
	if info.Mode()&fs.ModeSticky != 0 {
		e.Mode |= 0o1000
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !s.opt.Owner || !ok {
		return
	}
	for bit, m := range map[uint32]fs.FileMode{0o4000: fs.ModeSetuid, 0o2000: fs.ModeSetgid} {
		if info.Mode()&m != 0 {
			e.Mode |= bit
		}
	}
	if e.Owner = s.owners[[2]uint32{st.Uid, st.Gid}]; e.Owner != nil {
		return
	}
	e.Owner = &blob.Owner{UID: st.Uid, GID: st.Gid}
	s.owners[[2]uint32{st.Uid, st.Gid}] = e.Owner
	if u, err := user.LookupId(strconv.FormatUint(uint64(st.Uid), 10)); err == nil && len(u.Username) <= 64 {
		e.Owner.User = u.Username
	}
	if g, err := user.LookupGroupId(strconv.FormatUint(uint64(st.Gid), 10)); err == nil && len(g.Name) <= 64 {
		e.Owner.Group = g.Name
	}
}

// source is the content of one upload.
type source struct {
	at   io.ReaderAt
	size int64
	sum  hash.Hash // of the bytes before read
	read int64
	name string // name describes the file's version, so that a repeated command finds its upload. It may be empty.

	digest *blob.Digest // It replaces sum, for a pack and for a file that was hashed before.
}

// section returns a reader from offset on. It adds bytes to sum the first time they are read.
func (s *source) section(offset int64) io.Reader {
	return &section{s: s, at: offset}
}

type section struct {
	s  *source
	at int64
}

// Read implements io.Reader.
func (r *section) Read(p []byte) (int, error) {
	if r.at >= r.s.size {
		return 0, io.EOF
	}
	n, err := r.s.at.ReadAt(p[:min(int64(len(p)), r.s.size-r.at)], r.at)
	if from := r.s.read - r.at; n > 0 && from >= 0 && from < int64(n) {
		r.s.sum.Write(p[from:n])
		r.s.read += int64(n) - from
	}
	r.at += int64(n)
	if n > 0 {
		return n, nil
	}
	if errors.Is(err, io.EOF) {
		err = blob.ErrChanged
	}
	return 0, &sourceError{err}
}

// content uploads src unless the overlord has it, and returns its digest.
func (s *sender) content(ctx context.Context, src *source) (d blob.Digest, err error) {
	src.sum = sha256.New()
	// An approver must be able to read the file before the order starts.
	defers := s.opt.Defer && len(s.paths) == 1 && src.size >= minDeferred && !s.c.mayHaveRoster()
	if src.size > smallFile && !defers {
		have, err := s.ask(ctx, http.MethodGet, "sizes/"+strconv.FormatInt(src.size, 10), nil, nil)
		if err != nil {
			return d, err
		}
		if !have.Some {
			return s.upload(ctx, src)
		}
	}
	// The overlord may have it, and hashing costs less than sending.
	var sums []uint32
	for all, piece := src.section(0), make([]byte, min(checkedPiece, src.size)); src.read < src.size; {
		piece = piece[:min(checkedPiece, src.size-src.read)]
		if _, err := io.ReadFull(all, piece); err != nil {
			return d, err
		}
		if ctx.Err() != nil {
			return d, context.Cause(ctx)
		}
		if defers { // No upload will show progress.
			s.progress(src.read)
			sums = append(sums, crc32.ChecksumIEEE(piece))
		}
	}
	d = blob.Digest(src.sum.Sum(nil))
	var query url.Values
	if defers {
		query = url.Values{"size": {strconv.FormatInt(src.size, 10)}}
	}
	have, err := s.ask(ctx, http.MethodGet, "blobs/"+d.String(), query, nil)
	if err != nil {
		return d, err
	}
	if have.All && have.Have == src.size {
		s.progress(src.size)
		s.done += src.size
		return d, nil
	}
	if defers && have.Follows {
		return d, s.deferUpload(ctx, d, src.size, sums)
	}
	return s.upload(ctx, src)
}

// upload sends src, and resumes after a broken connection. A named file continues where an earlier command has stopped.
func (s *sender) upload(ctx context.Context, src *source) (d blob.Digest, err error) {
	if src.name != "" && src.size > smallFile {
		at := uploadPath(blob.Digest(sha256.Sum256([]byte(src.name))).UploadNumber())
		got, err := s.c.fileRequest(ctx, http.MethodGet, at, nil, nil)
		if err != nil {
			return d, err
		}
		done := s.done
		if d, err = s.uploadFrom(ctx, at, src, got.Have); got.Have == 0 || call.CodeOf(err) != call.Failed {
			return d, err
		}
		s.done = done // The earlier bytes may be of another content with the same size and time.
	}

	var number [16]byte
	rand.Read(number[:])
	return s.uploadFrom(ctx, uploadPath(number[:]), src, 0)
}

// hashUpTo adds to the sum the bytes that another command has sent.
func (s *source) hashUpTo(offset int64) error {
	if s.digest != nil || offset <= s.read {
		return nil
	}
	_, err := io.Copy(io.Discard, io.LimitReader(s.section(s.read), offset-s.read))
	return err
}

// tellOfBreak reports the first error of an outage.
func (s *sender) tellOfBreak(err error) {
	if IsBroken(err) && !s.isRetrying && s.opt.Retrying != nil {
		s.isRetrying = true
		s.opt.Retrying(err)
	}
}

func uploadPath(number []byte) string { return "uploads/" + hex.EncodeToString(number) }

// uploadFrom continues an upload of which the overlord has some bytes.
func (s *sender) uploadFrom(ctx context.Context, at string, src *source, have int64) (d blob.Digest, err error) {
	backoff, last := s.c.timeouts.newBackoff(), time.Now()
	for {
		if err := src.hashUpTo(have); err != nil {
			return d, err
		}
		err := s.rest(ctx, at, src, have)
		if err == nil {
			break
		}
		if ctx.Err() == nil {
			s.tellOfBreak(err)
		}
		now, askErr := s.c.fileRequest(ctx, http.MethodGet, at, nil, nil)
		switch {
		case ctx.Err() != nil:
			return d, context.Cause(ctx)
		case call.CodeOf(askErr) == call.Revoked || call.CodeOf(askErr) == call.Denied: // That is why it was cut.
			return d, askErr
		case askErr == nil && now.Have > have:
			have, last, s.isRetrying = now.Have, time.Now(), false
			backoff.Reset()
		case askErr == nil && now.Have == 0 && src.digest != nil && s.overlordHas(ctx, *src.digest): // Another command has finished it.
			s.done += src.size
			return *src.digest, nil
		case askErr == nil:
			have = now.Have
		}
		if !IsBroken(err) && call.CodeOf(err) != call.Conflict && call.CodeOf(err) != call.Busy || time.Since(last) > s.opt.Reconnect {
			return d, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return d, err
		}
	}
	if src.digest != nil {
		d = *src.digest
	} else {
		d = blob.Digest(src.sum.Sum(nil))
	}
	s.done += src.size
	return d, s.commit(ctx, at, d, src.size)
}

// rest sends the bytes from offset have on.
func (s *sender) rest(ctx context.Context, at string, src *source, have int64) error {
	if have >= src.size && src.size > 0 {
		return nil
	}
	body := &counted{r: src.section(have), tell: func(n int64) { s.progress(have + n) }}
	sent := io.Reader(body)
	if s.uplink.takesBlocks && !s.c.Local() {
		at, sent = strings.Replace(at, "uploads/", "blocks/", 1), s.shrink(body)
	}
	got, err := s.c.fileRequest(ctx, http.MethodPut, at, url.Values{"offset": {strconv.FormatInt(have, 10)}}, sent)
	if err == nil && got.Have != src.size {
		err = &brokenError{call.Errorf(call.Unavailable, "the overlord has %d of %d bytes", got.Have, src.size)}
	}
	if body.err != nil {
		return body.err // a local read error
	}
	return err
}

// commit finishes an upload. After an error it looks for the blob, because only the reply may be lost.
func (s *sender) commit(ctx context.Context, at string, d blob.Digest, size int64) error {
	q := url.Values{"digest": {d.String()}, "size": {strconv.FormatInt(size, 10)}}
	for breaks, began := 0, time.Now(); ; {
		_, err := s.c.fileRequest(ctx, http.MethodPost, at, q, nil)
		if err == nil || s.overlordHas(ctx, d) {
			return nil
		}
		busy := call.CodeOf(err) == call.Busy && time.Since(began) < s.opt.Reconnect // Another command commits it.
		if IsBroken(err) {
			breaks++
		}
		if !busy && (!IsBroken(err) || breaks == 5) {
			return err
		}
		if err := await.Sleep(ctx, s.c.timeouts.most); err != nil {
			return err
		}
	}
}

func (s *sender) overlordHas(ctx context.Context, d blob.Digest) bool {
	have, err := s.c.fileRequest(ctx, http.MethodGet, "blobs/"+d.String(), nil, nil)
	return err == nil && have.All
}

// progress reports that n bytes of the current file have arrived.
func (s *sender) progress(n int64) {
	if s.opt.Progress != nil {
		s.opt.Progress(s.done+n, s.all)
	}
}

// counted is a reader that reports its progress and remembers its error.
type counted struct {
	r    io.Reader
	n    int64
	err  error
	tell func(n int64)
}

// Read implements io.Reader.
func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	c.tell(c.n)
	if err != nil && !errors.Is(err, io.EOF) {
		c.err = err
	}
	return n, err
}

// haveFile is the overlord's reply about a file.
type haveFile struct {
	Have  int64 `json:"have"`
	All   bool  `json:"all"`
	Some  bool  `json:"some"`
	Packs bool  `json:"packs"`

	Follows bool  `json:"follows"`
	Lacks   []int `json:"lacks"`

	Blocks  bool          `json:"blocks"`
	Missing bundle.Answer `json:"missing"`
}

// maxAnswer limits that reply, in bytes.
const maxAnswer = 16 << 10

// fileRequest makes one request to the upload endpoint. The error is the overlord's *call.Error, or a
// *brokenError.
func (c *Conn) fileRequest(ctx context.Context, method, what string, query url.Values, body io.Reader) (have haveFile, err error) {
	where := c.base + pathFiles + what
	if len(query) > 0 {
		where += "?" + query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, method, where, body)
	if err != nil {
		return have, fmt.Errorf("ask the overlord: %w", err)
	}
	resp, err := c.client.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			return have, context.Cause(ctx)
		}
		if e, ok := errors.AsType[*call.Error](err); ok && e.Code == call.Denied {
			return have, e // a retry would fail too
		} else if ok {
			return have, &brokenError{e}
		}
		if errors.Is(err, pki.ErrUntrusted) {
			return have, call.Errorf(call.Denied, "the overlord at %s: %v", c.where, errors.Unwrap(err))
		}
		return have, &brokenError{call.Errorf(call.Unavailable, "the overlord at %s: %v", c.where, err)}
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	switch {
	case err != nil:
		return have, &brokenError{call.Errorf(call.Unavailable, "the overlord at %s closed the connection: %v", c.where, err)}
	case resp.StatusCode == http.StatusNotFound:
		return have, call.Errorf(call.Unavailable,
			"the overlord at %s does not accept files: its program is too old", c.where)
	case resp.StatusCode == http.StatusOK && json.Unmarshal(b, &have) == nil:
		return have, nil
	}
	var e struct {
		Code   uint32 `json:"code"`
		Detail string `json:"detail"`
	}
	if json.Unmarshal(b, &e) != nil || e.Code == 0 {
		return have, call.Errorf(call.Denied, "the overlord at %s answers %s: %.300s", c.where, resp.Status, strings.TrimSpace(string(b)))
	}
	return have, &call.Error{Code: call.Code(e.Code), Detail: e.Detail}
}

// LeftOutText lists LeftOut for a message. It is empty if nothing was left out.
func (s *Sent) LeftOutText() string {
	if len(s.LeftOut) == 0 {
		return ""
	}
	list := slices.Clone(s.LeftOut)
	if more := len(list) - 5; more > 0 {
		list = append(list[:5], fmt.Sprintf("and %d others", more))
	}
	return strings.Join(list, ", ")
}
