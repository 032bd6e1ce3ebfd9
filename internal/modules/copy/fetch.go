package copy

import (
	"context"
	"io"

	"dominion/blob"
	"dominion/call"
	"dominion/module"
)

// Fetch writes one file of an order's manifest to w, and resumes if the connection breaks. The caller
// checks the bytes against the digest.
func Fetch(ctx context.Context, env *module.Env, manifest string, manifestSize int64, file blob.Digest, w io.Writer) error {
	if env.Blob == nil {
		return call.Errorf(call.Unavailable, "no overlord brought this call")
	}
	p := &putter{ctx: ctx, env: env, in: PutIn{Manifest: manifest, ManifestSize: manifestSize}, buf: make([]byte, 128<<10)}
	m, err := p.manifest()
	if err != nil {
		return err
	}
	for _, e := range m.Entries {
		if e.Digest != nil && *e.Digest == file {
			return p.pull(file, e.Size, 0, w)
		}
	}
	return call.Errorf(call.Invalid, "the manifest does not list %s", file)
}

// Pull is Fetch for a file whose size is known.
func Pull(ctx context.Context, env *module.Env, file blob.Digest, size int64, w io.Writer) error {
	p := &putter{ctx: ctx, env: env, buf: make([]byte, min(size, 128<<10))}
	return p.pull(file, size, 0, w)
}
