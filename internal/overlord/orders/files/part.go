package files

import (
	"context"
	"io"
	"time"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Sender sends the files of a Service to the peers that may read them.
type Sender struct {
	*Service
	readable     ListReadable
	openNodeFile OpenNodeFile
}

// ListReadable returns the copies that the open jobs of an order let a peer read.
type ListReadable func(order call.JobID, peer pki.Identity) []*Copy

// OpenNodeFile opens a file of provisioning that a sub-overlord was granted.
type OpenNodeFile func(ctx context.Context, peer, path string, d blob.Digest) (io.ReadSeekCloser, int64, error)

// NewSender returns a Sender.
func NewSender(sv *Service, readable ListReadable, open OpenNodeFile) *Sender {
	return &Sender{Service: sv, readable: readable, openNodeFile: open}
}

// Part adds the distribution of files to the daemon.
func (sv *Sender) Part() core.Part {
	return core.Part{
		Load: func(context.Context) error { return sv.Open() },
		Tasks: []*core.Task{
			core.OnChange("remove secret files from the cache",
				core.NeverFails(func(context.Context) { sv.Blobs.DropForgotten() })).AtMostEvery(10 * time.Second),
		},
		FromMachines: []session.Route{session.HandleOnReader(session.MethodBlob, sv.ServeBlob)},
	}
}
