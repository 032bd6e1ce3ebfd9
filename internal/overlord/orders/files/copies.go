package files

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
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
	"dominion/internal/work/steps"
)

// Copy is a set of files that an order's machines may read: a manifest and the files that it lists.
type Copy struct {
	b        section
	manifest blob.Digest
	size     int64

	refs int // jobs that use it; guarded by Service.mu

	loading sync.Mutex // loading guards files, and is held while the manifest is read.
	files   map[blob.Digest]listedFile

	mu    sync.Mutex // guards the fields below
	over  bool       // the last job has called End
	unpin []func()

	isClosed atomic.Bool // isClosed reports whether a file is closed in its source.

	sent     sync.Map    // It has a *sync.Once for each sentFile.
	unpacked atomic.Bool // It is set once a pack is unavailable, and the files then come one by one.

	hinting sync.Mutex         // hinting guards hint, and is held while one is made.
	hint    weak.Pointer[Hint] // hint is weak, because a job may wait for days.
}

// listedFile is a file of a manifest, or one of its packs.
type listedFile struct {
	size, offset int64
	pack         *blob.Pack // It holds these bytes at the offset. It is nil for a file in no pack.
}

// Copies are sets of files of one job.
type Copies []*Copy

// Release says that the job has closed, before End. Private and closed files leave the cache with the last End.
// hasClosedPlace reports whether a machine has called a destination closed.
func (all Copies) Release(p *job.Plan, hasClosedPlace bool) {
	remotes := listRemotes(p)
	puts := func(is func(*callargs.PutIn) bool) bool {
		return slices.ContainsFunc(remotes, func(r steps.Remote) bool { return r.Put != nil && is(r.Put) })
	}
	hasClosedMode := puts(func(in *callargs.PutIn) bool { return callargs.IsClosedMode(in.Mode) })

	// A copy that deletes begins with a private dry run, and its real order follows without another upload.
	isTrial := call.Private(p.Salt) && puts(func(in *callargs.PutIn) bool { return in.Delete && in.DryRun })
	isPrivate := call.Private(p.Salt) && !isTrial
	isSecret := isPrivate || hasClosedPlace || hasClosedMode

	for _, c := range all {
		c.loading.Lock()
		files := append(slices.Collect(maps.Keys(c.files)), c.manifest)
		c.loading.Unlock()

		if isSecret || c.isClosed.Load() {
			c.b.Blobs.Forget(files)
		}
		if !isTrial {
			c.b.Blobs.Release(files)
		}
	}
}

// End calls Copy.End for each.
func (all Copies) End() {
	for _, c := range all {
		c.End()
	}
}

func (sv section) pin(d blob.Digest, size int64) *Copy {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	c := sv.copies[sv.identify(d)]
	if c == nil {
		c = &Copy{b: sv, manifest: d, size: size, unpin: []func(){sv.Blobs.Pin([]blob.Digest{d})}}
		sv.copies[sv.identify(d)] = c
	}
	c.refs++
	return c
}

// findSigner returns the name in an order's certificate.
func findSigner(der []byte) string {
	const nobody = "?" // The machines refuse such an order.
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nobody
	}
	id, _ := pki.IdentityOf(cert)
	return cmp.Or(id.Name, nobody)
}

// followUpload opens the upload of a file by an order's signer. It returns nil if there is none.
func (c *Copy) followUpload(d blob.Digest, size int64) io.ReadSeekCloser {
	r, _ := c.b.Blobs.Follow(blob.UploadOf(c.b.operator, d.UploadNumber()), size) // The caller reports a missing file.
	return r
}

// End releases one job's use of the files; the last one unpins them.
func (c *Copy) End() {
	c.b.mu.Lock()
	c.refs--
	last := c.refs == 0
	if last {
		delete(c.b.copies, c.b.identify(c.manifest))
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
	c.b.Blobs.DropForgotten()
}

// openCopied opens a file that an open order lets a peer read.
func (sv *Sender) openCopied(ctx context.Context, peer pki.Identity, d blob.Digest, text string) (io.ReadSeekCloser, int64, error) {
	id, err := call.ParseJobID(text)
	if err != nil {
		return nil, 0, call.Errorf(call.Invalid, "%v", err)
	}
	return Copies(sv.readable(id, peer)).Open(ctx, peer, d, text)
}

// Open opens one of the files for a peer, and returns its size. text is the id of their order.
func (all Copies) Open(
	ctx context.Context, peer pki.Identity, d blob.Digest, text string,
) (io.ReadSeekCloser, int64, error) {
	var denied error = call.Errorf(call.Denied, "%s may not read the file %s: no running order refers to it", peer, d)
	for c := range all.listLikelyFirst(d) {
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

// listLikelyFirst puts those copies last whose manifest would have to be fetched only to look for a file. A peer asks
// for a manifest before it asks for its files.
func (all Copies) listLikelyFirst(d blob.Digest) iter.Seq[*Copy] {
	return func(yield func(*Copy) bool) {
		if i := slices.IndexFunc(all, func(c *Copy) bool { return c.manifest == d }); i >= 0 {
			yield(all[i])
			return
		}
		var later Copies
		for _, c := range all {
			if _, isHere := c.b.Blobs.Has(c.manifest); !isHere {
				later = append(later, c)
			} else if !yield(c) {
				return
			}
		}
		slices.Values(later)(yield)
	}
}

// openFile opens a listed file. A sub-overlord fetches the whole pack for one file, or the files would pass its link a
// second time when another machine asks for the pack.
func (c *Copy) openFile(ctx context.Context, d blob.Digest, listed listedFile, job string) (io.ReadSeekCloser, error) {
	if _, isSingle := c.b.Blobs.Has(d); isSingle || listed.pack == nil {
		c.prepareToSend(ctx, d, job)
	}
	_, here := c.b.Blobs.Has(d)
	if listed.pack != nil && (!here || d == listed.pack.Digest) {
		f, err := c.openPacked(ctx, listed, job)
		if err == nil || d == listed.pack.Digest {
			return f, err
		}
	}
	if !here && listed.pack == nil && c.b.Parent == nil {
		if r := c.followUpload(d, listed.size); r != nil {
			return r, nil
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

// openPacked opens a pack when its first byte is here, and one of its files when the whole pack is verified.
func (c *Copy) openPacked(ctx context.Context, listed listedFile, job string) (_ io.ReadSeekCloser, err error) {
	pack := listed.pack
	c.prepareToSend(ctx, pack.Digest, job)
	if _, here := c.b.Blobs.Has(pack.Digest); !here && c.unpacked.Load() {
		return nil, call.Errorf(call.NotFound, "the files of this order are not available as an archive")
	}
	defer func() {
		if blob.Lasting(err) {
			c.unpacked.Store(true)
		}
	}()
	r, err := c.b.fetchPack(ctx, pack, job)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { r.Close() })()

	f := packedFile{r, r}
	if listed.offset == 0 { // On a slow link, a machine would not wait for the whole pack.
		_, err = r.Read(make([]byte, 1))
		_, _ = r.Seek(0, io.SeekStart) // This offset is valid.
	} else {
		f.ReadSeeker, err = io.NewSectionReader(r, listed.offset, listed.size), r.Whole(ctx)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	c.b.packs.add(pack)
	return f, nil
}

// fetch opens a file that an order names. A sub-overlord downloads it from its parent if necessary.
func (sv section) fetch(ctx context.Context, d blob.Digest, size int64, job string) (*blob.Reader, error) {
	if sv.Parent == nil {
		r, err := sv.Blobs.Open(d)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, call.Errorf(call.NotFound, "the file %s is no longer on the overlord; send the order again", d)
		}
		return r, err
	}
	return sv.Blobs.Fetch(ctx, d, size, func(ctx context.Context, offset int64) (io.ReadCloser, error) {
		return sv.askParent(ctx, []blob.Digest{d}, offset, job)
	})
}

// askParent returns the bytes of one or more files, from an offset in the first.
func (sv *Service) askParent(ctx context.Context, list []blob.Digest, offset int64, job string) (io.ReadCloser, error) {
	in := session.BlobArgs{Digest: list[0].String(), Offset: offset, Job: job}
	for _, d := range list[1:] {
		in.More = append(in.More, d.String())
	}
	args, err := json.Marshal(in)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	return sv.Parent.Agent.Pull(ctx, session.MethodBlob, args, session.BlobStream)
}

// findFile returns where a file is, and whether the order names it.
func (c *Copy) findFile(ctx context.Context, d blob.Digest, job string) (listedFile, bool, error) {
	if d == c.manifest {
		return listedFile{size: c.size}, true, nil
	}
	files, err := c.load(ctx, job)
	listed, ok := files[d]
	return listed, ok, err
}

// load returns the manifest's files. The first call that can read them pins them.
func (c *Copy) load(ctx context.Context, job string) (map[blob.Digest]listedFile, error) {
	c.loading.Lock()
	defer c.loading.Unlock()
	if c.files != nil {
		return c.files, nil
	}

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
	if callargs.HasClosedEntry(m) {
		c.isClosed.Store(true)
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

// listRemotes returns the files that an order's arguments name: manifests and large scripts.
func listRemotes(p *job.Plan) []steps.Remote {
	only := steps.Step{Call: p.Order.Method, With: p.Args}
	switch only.Call {
	case upgrade.MethodUpgrade: // It names a manifest in the same fields.
		only.Call = callargs.MethodPut
	case steps.Method:
		if list, err := steps.Parse(p.Args); err == nil {
			return list.Remotes()
		}
	}
	return (&steps.List{Steps: []steps.Step{only}}).Remotes()
}
