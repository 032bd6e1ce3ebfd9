package files

import (
	"context"
	"time"

	"dominion/blob"
	"dominion/internal/work/callargs"
	"dominion/internal/work/job"
)

// manifestTime limits the fetch of a manifest from the parent.
const manifestTime = 10 * time.Second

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
