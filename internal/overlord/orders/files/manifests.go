package files

import (
	"context"
	"time"

	"dominion/blob"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
	"dominion/internal/work/setting"
)

// manifestTime limits the fetch of a manifest from the parent.
const manifestTime = 10 * time.Second

// AttachManifests adds the manifests that are in the cache to the settings of a job, before those are stored. The cache
// does not keep them for later comparisons: that of a closed file leaves it with its job.
func (sv *Service) AttachManifests(p *job.Plan) {
	setting.AttachManifests(p.Settings, func(put *callargs.PutIn) []byte {
		d, _ := blob.ParseDigest(put.Manifest) // No file has the zero digest.
		return sv.openSection(findSigner(p.Signed.Cert)).readPart(d, 0, put.ManifestSize)
	})
}

// FindManifest returns the manifest of a copy, or nil. The copy is one of an open job, or one of another operator's
// job, whose files may have left the cache.
func (sv *Service) FindManifest(ctx context.Context, open *job.Plan, put *callargs.PutIn, other string) *blob.Manifest {
	d, err := blob.ParseDigest(put.Manifest)
	if err != nil {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, manifestTime)
	defer stop()

	r, err := sv.openSection(other).Blobs.Open(d)
	if err != nil {
		r, err = sv.openSection(findSigner(open.Signed.Cert)).fetch(ctx, d, put.ManifestSize, open.Order.Job.String())
	}
	if err != nil {
		return nil
	}
	defer r.Close()
	defer context.AfterFunc(ctx, func() { r.Close() })()

	m, err := blob.ReadManifest(r)
	if err != nil || r.Whole(ctx) != nil {
		return nil
	}
	return m
}
