package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"dominion/internal/modules/download"
	"dominion/internal/wire/session"
)

// blobTime is how long an overlord may take to start sending a file.
const blobTime = time.Minute

// withDownloads returns the context in which a call's method resumes its downloads, and saves their round trips.
func (a *Agent) withDownloads(ctx context.Context, w *Work) context.Context {
	return download.WithShortcuts(download.WithStage(ctx, a.stage), download.Shortcuts{
		Hint: w.hint,
		OpenMany: func(ctx context.Context, digest string, offset int64, more []string) (io.ReadCloser, error) {
			return a.blob(ctx, w, digest, offset, more...)
		},
	})
}

// blob implements module.Env.Blob on the newest session with the overlord that sent the call.
func (a *Agent) blob(ctx context.Context, w *Work, digest string, offset int64, more ...string) (io.ReadCloser, error) {
	job := w.verdict.order.Job.String()
	args, err := json.Marshal(session.BlobArgs{Digest: digest, Offset: offset, Job: job, More: more})
	if err != nil {
		return nil, fmt.Errorf("encode the file request: %w", err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, blobTime, fmt.Errorf("the overlord did not start sending the file within %s", blobTime))
	defer cancel()
	return a.Pull(ctx, w.overlord, session.MethodBlob, args, session.BlobStream)
}
