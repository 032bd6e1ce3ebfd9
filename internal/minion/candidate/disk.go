package candidate

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"dominion/confd"
	"dominion/internal/wire/cluster"
	"dominion/internal/wire/session"
)

// Names below the state directory.
const (
	folder     = "cluster"
	fileHeader = folder + "/header"
	dataPrefix = "data-"
	keyPrefix  = "key-"
)

func dataName(h *cluster.Header) string { return dataPrefix + hex.EncodeToString(h.Digest[:]) }
func keyName(h *cluster.Header) string  { return keyPrefix + hex.EncodeToString(h.KeyDigest[:]) }

// fetch pulls a compressed document. It checks only that the size matches the header.
func fetch(ctx context.Context, h *cluster.Header, pull Pull) ([]byte, error) {
	var b []byte
	for int64(len(b)) < h.Packed {
		piece, err := pull(ctx, h.Digest[:], int64(len(b)))
		if err != nil {
			return nil, err
		}
		if n := int64(len(piece)); n == 0 || n > session.MaxClusterPiece || int64(len(b))+n > h.Packed {
			return nil, fmt.Errorf("%w: a piece of %d bytes at %d of %d", cluster.ErrSnapshot, n, len(b), h.Packed)
		}
		b = append(b, piece...)
	}
	return b, nil
}

// read checks a compressed document against the header and parses it.
func read(h *cluster.Header, packed []byte) (*confd.Cluster, error) {
	document, err := h.Unpack(packed)
	if err != nil {
		return nil, err
	}
	data, err := confd.ParseConfig(document)
	if err != nil {
		return nil, fmt.Errorf("serial %d of the cluster data: %w", h.Serial, err)
	}
	if s := data.Serial(); s < 0 || uint64(s) != h.Serial {
		return nil, fmt.Errorf("%w: the data have the serial %d, and the header says %d", cluster.ErrSnapshot, s, h.Serial)
	}
	return data, nil
}

// keep writes a version to disk, the header last. Until then the previous version stays valid and
// untouched.
func (c *Candidate) keep(header []byte, s *cluster.Signed, packed, key []byte) error {
	if err := c.write(folder+"/"+dataName(&s.Header), packed); err != nil {
		return err
	}
	if err := c.write(folder+"/"+keyName(&s.Header), key); err != nil {
		return err
	}
	if err := c.keepHeader(header); err != nil {
		return err
	}
	if err := c.clean(dataName(&s.Header), keyName(&s.Header)); err != nil {
		c.log.Warn("cannot remove old cluster data from disk", "error", err)
	}
	return nil
}

func (c *Candidate) keepHeader(header []byte) error { return c.write(fileHeader, header) }

// clean removes all files except the header and the given names, including leftovers of a crash.
func (c *Candidate) clean(but ...string) error {
	entries, err := fs.ReadDir(c.opt.Dir.Root().FS(), folder)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("clean up cluster data: %w", err)
	}
	stays := map[string]bool{strings.TrimPrefix(fileHeader, folder+"/"): true}
	for _, n := range but {
		stays[n] = true
	}
	for _, e := range entries {
		if !stays[e.Name()] {
			if err := c.opt.Dir.Remove(folder + "/" + e.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}

// load reads the files on disk. It ignores the dates and revocation of the signer's certificate. Both were
// checked on arrival, and only root on this machine could have changed the files since. So the data are
// still served when their overlord has been gone for years.
func (c *Candidate) load() {
	header, err := c.opt.Dir.ReadFile(fileHeader)
	if errors.Is(err, fs.ErrNotExist) {
		if err := c.clean(); err != nil { // leftovers of an incomplete version
			c.log.Warn("cannot clean up incomplete cluster data", "error", err)
		}
		return
	}
	var s *cluster.Signed
	if err == nil {
		s, err = cluster.Verify(c.opt.Trust, header, time.Time{})
	}
	if err != nil {
		c.unusable("header", err, c.anyKey())
		return
	}
	c.header, c.signed = header, s
	if !s.Candidate(c.opt.Name) || c.opt.Listen == Off {
		if err := c.clean(); err != nil {
			c.log.Warn("cannot remove the cluster data from disk", "error", err)
		}
		return
	}
	key, err := c.opt.Dir.ReadFile(folder + "/" + keyName(&s.Header))
	if err == nil && cluster.KeyDigest(key) != s.KeyDigest {
		err = errors.New("the key is not the one that the header names")
	}
	if err != nil {
		c.unusable("key", err, nil)
		return
	}
	packed, err := c.opt.Dir.ReadFile(folder + "/" + dataName(&s.Header))
	var data *confd.Cluster
	if err == nil {
		data, err = read(&s.Header, packed)
	}
	if err != nil {
		c.unusable("data", err, key)
		return
	}
	c.setServer(c.newServer(key), data)
	c.log.Info("cluster data read from the disk", "serial", s.Serial, "overlord", s.Signer, "nodes", data.Nodes(), "cluster", s.Cluster)
}

// unusable records damage on disk. With a key, every query gets an error answer. Without one, no client
// would accept an answer.
func (c *Candidate) unusable(what string, err error, key []byte) {
	c.broken = fmt.Sprintf("the cluster data on the disk of this machine cannot be used (%s): %v", what, err)
	c.log.Error("cluster data on the disk cannot be used; waiting for the overlord to send it again", "what",
		what, "error", err)
	if key == nil || c.opt.Listen == Off {
		return
	}
	s := c.newServer(key)
	s.SetError(fmt.Sprintf("Cannot load configuration from %s: %v", c.opt.Dir.Path()+"/"+folder, err))
	c.setServer(s, nil)
}

// anyKey returns a stored key whose digest matches its file name, or nil. It is for when the header is
// unreadable.
func (c *Candidate) anyKey() []byte {
	names, err := c.opt.Dir.List(folder)
	if err != nil {
		return nil
	}
	for _, n := range names {
		sum, ok := strings.CutPrefix(n, keyPrefix)
		if !ok {
			continue
		}
		key, err := c.opt.Dir.ReadFile(folder + "/" + n)
		if digest := cluster.KeyDigest(key); err == nil && hex.EncodeToString(digest[:]) == sum {
			return key
		}
	}
	return nil
}
