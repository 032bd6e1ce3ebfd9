package files

import (
	"bytes"
	"context"
	"encoding/json"
	"time"
	"weak"

	"dominion/blob"
	"dominion/internal/wire/bundle"
	"dominion/internal/wire/session"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
)

// A hint brings the manifest and the files of a small copy with the call. It is made from the cache and kept only in
// memory, so a job that waits or resumes stores nothing more. A machine that gets none asks for the files.

// A hint waits in memory until its peer takes it, so all hints together are limited, in bytes.
const (
	hintBurst = 32 << 20
	hintRate  = 2 << 20 // Bytes a second.
)

// Hint is the hint of a copy. A nil Hint is empty.
type Hint struct {
	sv      *Service
	encoded []byte // encoded is the field of a Call.
	files   []byte // files is the value in encoded.
}

// LoadHint returns the hint for the calls of a job, or nil. The receiver of the hint must be allowed to read the copies.
func (all Copies) LoadHint(p *job.Plan) *Hint {
	// A machine would write the hint of a timed order to its disk.
	if len(all) == 0 || p.Order.Method != callargs.MethodPut || p.Order.Early(time.Now()) {
		return nil
	}
	c := all[0]
	c.hinting.Lock()
	defer c.hinting.Unlock()
	if h := c.hint.Value(); h != nil {
		return h
	}

	files := c.makeHint()
	h := &Hint{sv: c.b.Service, encoded: session.EncodeHint(files)}
	h.files = h.encoded[len(h.encoded)-len(files):]
	c.hint = weak.Make(h)
	return h
}

// makeHint returns the manifest if it is small and here, and then its files if all of them are.
func (c *Copy) makeHint() []byte {
	if c.size >= bundle.MaxHintManifest {
		return nil
	}
	text := c.b.readPart(c.manifest, 0, c.size)
	m, err := blob.ReadManifest(bytes.NewReader(text))
	if err != nil {
		return nil
	}
	onlyManifest := bundle.AppendHint(nil, text)
	if m.Bytes > bundle.MaxHintContent {
		return onlyManifest
	}

	hint := onlyManifest
	for d, f := range listFiles(m) {
		if f.size == 0 || f.pack != nil && d == f.pack.Digest {
			continue
		}
		content := c.b.readPart(d, 0, f.size)
		if content == nil && f.pack != nil {
			content = c.b.readPart(f.pack.Digest, f.offset, f.size)
		}
		if content == nil {
			return onlyManifest
		}
		hint = bundle.AppendHint(hint, content)
	}
	return hint
}

// ForCall returns the part of a CALL that has the hint, or nil if a peer gets none now.
func (h *Hint) ForCall(peer *session.Session) []byte {
	if h.ForDelegate(peer) == nil {
		return nil
	}
	return h.encoded
}

// ForDelegate returns the hint, or nil if a peer gets none now.
func (h *Hint) ForDelegate(peer *session.Session) []byte {
	if h == nil || len(h.files) == 0 || !peer.WantsHint() || !h.sv.hints.AllowN(time.Now(), len(h.files)) {
		return nil
	}
	h.sv.sentBytes.Add(float64(len(h.files)))
	return h.files
}

// KeepHint puts those files of a parent's hint into the cache that its order names. It ignores errors, because a
// missing file is fetched.
func (sv *Service) KeepHint(ctx context.Context, p *job.Plan, hint []byte) {
	var in callargs.PutIn
	if p.Order.Method != callargs.MethodPut || json.Unmarshal(p.Args, &in) != nil {
		return
	}
	files := bundle.ReadHint(hint)
	manifest, _ := blob.ParseDigest(in.Manifest) // No file has the zero digest.
	m, err := blob.ReadManifest(bytes.NewReader(files[manifest]))
	if err != nil {
		return
	}

	signers := sv.openSection(findSigner(p.Signed.Cert))
	keep := func(d blob.Digest, content []byte) {
		if len(content) > 0 && !signers.hasIntact(ctx, d) {
			_ = signers.keepWhole(ctx, "", d, content)
		}
	}
	keep(manifest, files[manifest])
	for d, f := range listFiles(m) {
		switch {
		case f.pack == nil:
			keep(d, files[d])
		case d == f.pack.Digest:
			keep(d, assemblePack(f.pack, files))
		}
	}
}

// assemblePack returns nil unless files has all files of the pack.
func assemblePack(pack *blob.Pack, files map[blob.Digest][]byte) (whole []byte) {
	for _, f := range pack.Files {
		content, ok := files[f.Digest]
		if !ok {
			return nil
		}
		whole = blob.AppendPacked(whole, content)
	}
	return whole
}
