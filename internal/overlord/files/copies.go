package files

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/deploy/upgrade"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
)

// Copy is a set of files that an order's machines may read: a manifest and the files that it lists.
type Copy struct {
	b        *Service
	manifest blob.Digest
	size     int64

	refs int // jobs that use it; guarded by Service.mu

	loading sync.Mutex // held while the manifest is read
	mu      sync.Mutex // guards the fields below
	over    bool       // the last job has called End
	files   map[blob.Digest]listedFile
	unpin   []func()

	senders   sync.Map    // It has the name of each order's signer, who may still be uploading, by the order's id.
	sent      sync.Map    // It has a *sync.Once for each sentFile.
	readAhead atomic.Bool // The manifest is being read before a machine has asked for a file.
	unpacked  atomic.Bool // A released client or parent has the files only one by one.

	hinting sync.Mutex         // hinting guards hint, and is held while one is made.
	hint    weak.Pointer[Hint] // hint is weak, because a job may wait for days.
}

// listedFile is a file of a manifest, or one of its packs.
type listedFile struct {
	size, offset int64
	pack         *blob.Pack // It holds these bytes at the offset. It is nil for a file in no pack.
}

// Begin pins the files that a job's machines will read, until Copy.End. It returns nil if there are none.
func (sv *Service) Begin(p *job.Plan) *Copy {
	digest, size := blobOf(p)
	return sv.pin(p, digest, size)
}

// Copies are all sets of files of one job.
type Copies []*Copy

// BeginAll is Begin, and also pins the files of steps.
func (sv *Service) BeginAll(p *job.Plan) Copies {
	all := Copies{sv.Begin(p)}
	if p.Steps != nil {
		for _, remote := range p.Steps.Remotes() {
			all = append(all, sv.pin(p, remote.Digest, remote.Size))
		}
	}
	return slices.DeleteFunc(all, func(c *Copy) bool { return c == nil })
}

// End calls Copy.End for each.
func (all Copies) End() {
	for _, c := range all {
		c.End()
	}
}

func (sv *Service) pin(p *job.Plan, digest string, size int64) *Copy {
	if digest == "" {
		return nil
	}
	d, err := blob.ParseDigest(digest)
	if err != nil || size < 0 || size > blob.MaxManifest {
		return nil
	}
	sv.mu.Lock()
	defer sv.mu.Unlock()
	c := sv.copies[d]
	if c == nil {
		c = &Copy{b: sv, manifest: d, size: size, unpin: []func(){sv.Blobs.Pin([]blob.Digest{d})}}
		sv.copies[d] = c
	}
	c.refs++
	c.addSender(p.Order.Job, p.Signed.Cert)
	return c
}

func (c *Copy) addSender(order call.JobID, signer []byte) {
	cert, err := x509.ParseCertificate(signer)
	if err != nil {
		return // The machines refuse such an order.
	}
	if id, err := pki.IdentityOf(cert); err == nil {
		c.senders.Store(order.String(), id.Name)
	}
}

// followUpload opens the upload of a file by an order's signer. It returns nil if there is none.
func (c *Copy) followUpload(d blob.Digest, size int64, order string) io.ReadSeekCloser {
	name, ok := c.senders.Load(order)
	if !ok {
		return nil
	}
	r, _ := c.b.Blobs.Follow(blob.UploadOf(name.(string), d.UploadNumber()), size) // The caller reports a missing file.
	return r
}

// End releases one job's use of the files; the last one unpins them. c may be nil.
func (c *Copy) End() {
	if c == nil {
		return
	}
	c.b.mu.Lock()
	c.refs--
	last := c.refs == 0
	if last {
		delete(c.b.copies, c.manifest)
	}
	c.b.mu.Unlock()
	if !last {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.over = true
	for _, f := range c.unpin {
		f()
	}
}

// openCopied opens a file that an open order lets a peer read.
func (sv *Service) openCopied(ctx context.Context, peer pki.Identity, d blob.Digest, text string) (io.ReadSeekCloser, int64, error) {
	id, err := call.ParseJobID(text)
	if err != nil {
		return nil, 0, call.Errorf(call.Invalid, "%v", err)
	}
	return Copies(sv.Readable(id, peer)).Open(ctx, peer, d, text)
}

// Open opens one of the files for a peer, and returns its size. text is the id of their order.
func (all Copies) Open(
	ctx context.Context, peer pki.Identity, d blob.Digest, text string,
) (io.ReadSeekCloser, int64, error) {
	var denied error = call.Errorf(call.Denied, "%s may not read %s now: no open order names it", peer, d)
	for _, c := range all {
		listed, ok, err := c.findFile(ctx, d, text)
		if err != nil && blob.Lasting(denied) {
			denied = err // The next copy may still have the file: the script of a step is no manifest.
		}
		if !ok {
			continue
		}
		f, err := c.openFile(ctx, d, listed, text)
		return f, listed.size, err
	}
	return nil, 0, denied
}

// openFile opens a listed file. A sub-overlord fetches the whole pack for one file, or the files would pass its link a
// second time when another machine asks for the pack.
func (c *Copy) openFile(ctx context.Context, d blob.Digest, listed listedFile, job string) (io.ReadSeekCloser, error) {
	if _, isSingle := c.b.Blobs.Has(d); isSingle || listed.pack == nil {
		c.prepareToSend(ctx, d, job)
	}
	_, here := c.b.Blobs.Has(d)
	if here && listed.pack != nil && d == listed.pack.Digest { // A prefetch may have brought it.
		c.b.packs.add(listed.pack)
	}
	if !here && listed.pack == nil && c.b.Parent == nil {
		if r := c.followUpload(d, listed.size, job); r != nil {
			return r, nil
		}
	}
	if listed.pack != nil && !here {
		pack, err := c.openPack(ctx, listed.pack, job)
		if err == nil {
			return packedFile{io.NewSectionReader(pack, listed.offset, listed.size), pack}, nil
		}
		if d == listed.pack.Digest {
			return nil, err
		}
	}
	f, err := c.b.fetch(ctx, d, listed.size, job)
	if err != nil {
		return nil, err
	}
	return f, nil
}

type packedFile struct {
	io.ReadSeeker
	io.Closer
}

// openPack waits until a pack is here and verified.
func (c *Copy) openPack(ctx context.Context, pack *blob.Pack, job string) (*blob.Reader, error) {
	c.prepareToSend(ctx, pack.Digest, job)
	if _, here := c.b.Blobs.Has(pack.Digest); !here && c.unpacked.Load() {
		return nil, call.Errorf(call.NotFound, "the files of this order are not packed")
	}
	r, err := c.b.fetchPack(ctx, pack, job)
	if err == nil {
		if err = r.Whole(ctx); err == nil {
			c.b.packs.add(pack)
			return r, nil
		}
		r.Close()
	}
	if blob.Lasting(err) {
		c.unpacked.Store(true)
	}
	return nil, err
}

// fetch opens a file that an order names. A sub-overlord downloads it from its parent if necessary.
func (sv *Service) fetch(ctx context.Context, d blob.Digest, size int64, job string) (*blob.Reader, error) {
	if sv.Parent == nil {
		r, err := sv.Blobs.Open(d)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, call.Errorf(call.NotFound, "%s is no longer here; give the order again", d)
		}
		return r, err
	}
	return sv.Blobs.Fetch(ctx, d, size, func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		return sv.pullFromParent(ctx, d, offset, job)
	})
}

func (sv *Service) pullFromParent(ctx context.Context, d blob.Digest, offset int64, job string) (io.ReadCloser, error) {
	if r := sv.segments.open(ctx, d, offset); r != nil {
		return r, nil
	}
	return sv.askParent(ctx, []blob.Digest{d}, offset, job)
}

// askParent returns the bytes of one or more files, from an offset in the first.
func (sv *Service) askParent(ctx context.Context, list []blob.Digest, offset int64, job string) (io.ReadCloser, error) {
	in := session.BlobArgs{Digest: list[0].String(), Offset: offset, Job: job}
	for _, d := range list[1:] {
		in.More = append(in.More, d.String())
	}
	args, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode the question: %w", err)
	}
	return sv.Parent.Agent.Pull(ctx, session.MethodBlob, args, session.BlobStream)
}

// longManifest is the size from which reading a manifest delays a copy noticeably: about 1,000 files.
const longManifest = 128 << 10

// findFile returns where a file is, and whether the order names it.
func (c *Copy) findFile(ctx context.Context, d blob.Digest, job string) (listedFile, bool, error) {
	if d == c.manifest {
		if c.size >= longManifest && c.b.Parent == nil && !c.readAhead.Swap(true) {
			// The machine reads the list meanwhile. After an error, its first request for a file tries again.
			c.b.Background.Go(func() { _, _, _ = c.findFile(ctx, blob.Digest{}, job) })
		}
		return listedFile{size: c.size}, true, nil
	}
	c.loading.Lock()
	defer c.loading.Unlock()
	c.mu.Lock()
	files := c.files
	c.mu.Unlock()
	if files == nil {
		var err error
		if files, err = c.load(ctx, job); err != nil {
			return listedFile{}, false, err
		}
	}
	listed, ok := files[d]
	return listed, ok, nil
}

// load reads the manifest. The caller holds c.loading.
func (c *Copy) load(ctx context.Context, job string) (map[blob.Digest]listedFile, error) {
	c.prepareToSend(ctx, c.manifest, job)
	r, err := c.b.fetch(ctx, c.manifest, c.size, job)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	defer context.AfterFunc(ctx, func() { r.Close() })()
	m, err := blob.ReadManifest(r)
	if err == nil {
		err = r.Whole(ctx)
	}
	if errors.Is(err, blob.ErrManifest) {
		return nil, call.Errorf(call.Invalid, "%s: %v", c.manifest, err)
	}
	if err != nil {
		return nil, err
	}
	files := listFiles(m)
	for d, f := range files {
		if f.pack != nil && d == f.pack.Digest {
			if _, here := c.b.Blobs.Has(d); here {
				c.b.packs.add(f.pack)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over { // End ran during the read, and nothing would release new pins
		return files, nil
	}
	c.files, c.unpin = files, append(c.unpin, c.b.Blobs.Pin(slices.Collect(maps.Keys(files))))
	return files, nil
}

func listFiles(m *blob.Manifest) map[blob.Digest]listedFile {
	files := make(map[blob.Digest]listedFile, len(m.Entries))
	for _, e := range m.Entries {
		if e.Digest != nil {
			files[*e.Digest] = listedFile{size: e.Size}
		}
	}
	for _, pack := range m.Packs() {
		files[pack.Digest] = listedFile{size: pack.Size, pack: pack}
		for _, f := range pack.Files {
			files[f.Digest] = listedFile{size: f.Size, offset: f.Offset, pack: pack}
		}
	}
	return files
}

// blobOf returns the file that an order's arguments name: a manifest, or a large script.
func blobOf(p *job.Plan) (digest string, size int64) {
	switch p.Order.Method {
	case callargs.MethodPut, upgrade.MethodUpgrade: // both name a manifest in the same fields
		var in callargs.PutIn
		if json.Unmarshal(p.Args, &in) == nil {
			return in.Manifest, in.ManifestSize
		}
	case callargs.MethodScript:
		var in callargs.ScriptIn
		if json.Unmarshal(p.Args, &in) == nil && len(in.Content) == 0 {
			return in.Digest, in.Size
		}
	}
	return "", 0
}
