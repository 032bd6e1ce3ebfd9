package place

import (
	"context"
	"io/fs"
	"os"

	"dominion/internal/sys/closedfile"
)

// OpenShown opens a regular file whose content or digest a method puts into its result. If some user cannot read the
// file, it marks the result as closed. It follows symbolic links as Follow does.
func OpenShown(ctx context.Context, name string) (*os.File, fs.FileInfo, error) {
	p, err := Follow(name)
	if err != nil {
		return nil, nil, err
	}
	defer p.Close()

	f, info, err := p.File(os.O_RDONLY)
	if err == nil {
		closedfile.NoteShown(ctx, p.path)
	}
	return f, info, err
}
