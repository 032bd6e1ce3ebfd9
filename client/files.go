package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/bundle"
	"dominion/internal/work/callargs"
)

// pathFiles is the overlord's upload endpoint; see docs/protocol/files.md.
const pathFiles = "/files/v1/"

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
	// Siblings has more files or directories. The copy is then a directory with all sources, each under its own name.
	Siblings []string
}

// Sent is a file or directory uploaded to the overlord, ready for a copy.put order.
type Sent struct {
	Manifest     blob.Digest
	ManifestSize int64
	Files        int      // entries of the manifest
	Bytes        int64    // of the files
	LeftOut      []string // paths of the devices, sockets and the like that were skipped
	RegularFiles int      // It counts neither directories nor links.
	// Manifests stands for Manifest and ManifestSize after Client.SendEach. The counts are then those of the machine
	// with the most.
	Manifests map[string]string
	// VarsNote has the arguments vars and vars_file after Client.SendEach.
	VarsNote callargs.VarsNote

	deferred func(context.Context) error // deferred is nil if Send has uploaded everything.
	tree     walkedTree
}

// Send uploads a file or a directory tree to the overlord, and resumes if the connection breaks. A file
// that the overlord already has is only read, not sent; the overlord keeps files as long as it has room. A
// file that grows is sent as it was when Send opened it.
func (c *Conn) Send(ctx context.Context, path string, opt SendOptions) (*Sent, error) {
	s := c.newSender(opt)
	walk := s.walk
	if len(opt.Siblings) > 0 {
		walk = s.walkSiblings
	}
	if err := walk(path); err != nil {
		return nil, err
	}
	if len(s.paths) == 0 {
		return nil, call.Errorf(call.Invalid, "%s is neither a file nor a directory", path)
	}
	if err := s.files(ctx); err != nil {
		return nil, err
	}
	text, err := encodeManifest(&s.m, path)
	if err != nil {
		return nil, err
	}
	s.all += int64(len(text))
	d := blob.Digest(sha256.Sum256(text))
	s.addToBatch(newOutgoing(d, text))
	if err := s.sendBatch(ctx); err != nil {
		return nil, fmt.Errorf("send %s: %w", path, err)
	}
	s.out.Manifest, s.out.ManifestSize, s.out.Files, s.out.Bytes = d, int64(len(text)), len(s.m.Entries), s.m.Bytes
	s.out.RegularFiles = countFiles(&s.m)
	return s.out, nil
}

func encodeManifest(m *blob.Manifest, path string) ([]byte, error) {
	text, err := m.Append(nil)
	if err != nil {
		return nil, fmt.Errorf("send %s: %w", path, err)
	}
	if len(text) > blob.MaxManifest {
		return nil, call.Errorf(call.Invalid, "send %s: the file list is too large: %d bytes (the limit is %d)",
			path, len(text), blob.MaxManifest)
	}
	return text, nil
}

func (c *Conn) newSender(opt SendOptions) *sender {
	opt.Reconnect = cmp.Or(opt.Reconnect, DefaultReconnect)
	return &sender{c: c, opt: opt, out: &Sent{}, owners: make(map[[2]uint32]*blob.Owner)}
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
	pack   []*outgoing // pack has the files of the packer's current pack.
	batch  batch

	makesNoPacks bool

	done, all   int64 // bytes
	hasAdvanced bool  // hasAdvanced reports whether the current try of retry has seen bytes arrive.

	hasConnected atomic.Bool // hasConnected is atomic, because the transport may dial for a request that has failed.
}

// haveFile is the overlord's reply about a file.
type haveFile struct {
	Have int64 `json:"have"`
	All  bool  `json:"all"`

	Follows bool          `json:"follows"`
	Missing bundle.Answer `json:"missing"`
}

// maxAnswer limits that reply, in bytes.
const maxAnswer = 16 << 10

// fileRequest makes one request to the upload endpoint. The error is the overlord's *call.Error, or a
// *brokenError.
func (c *Conn) fileRequest(ctx context.Context, method, what string, body io.Reader) (have haveFile, err error) {
	req, err := http.NewRequestWithContext(ctx, method, c.base+pathFiles+what, body)
	if err != nil {
		return have, fmt.Errorf("create the request to the overlord: %w", err)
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
			return have, call.Errorf(call.Denied, "request to the overlord at %s failed: %v",
				c.where, errors.Unwrap(err))
		}
		return have, &brokenError{call.Errorf(call.Unavailable, "request to the overlord at %s failed: %v",
			c.where, err)}
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	switch {
	case err != nil:
		return have, &brokenError{call.Errorf(call.Unavailable, "the overlord at %s closed the connection: %v", c.where, err)}
	case resp.StatusCode == http.StatusOK && json.Unmarshal(b, &have) == nil:
		return have, nil
	}
	var e struct {
		Code   uint32 `json:"code"`
		Detail string `json:"detail"`
	}
	if json.Unmarshal(b, &e) != nil || e.Code == 0 {
		return have, call.Errorf(call.Denied, "the overlord at %s returned %s: %.300s",
			c.where, resp.Status, strings.TrimSpace(string(b)))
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
