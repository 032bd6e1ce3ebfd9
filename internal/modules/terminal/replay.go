package terminal

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"dominion/call"
	"dominion/internal/sys/closedfile"
	"dominion/internal/wire/stream"
	"dominion/module"
)

// ReplayIn is the input of replay.
type ReplayIn struct {
	Job string `json:"job" doc:"the complete id of the job that was recorded" required:"true" max:"64"`
}

// ReplayOut is the output of replay.
type ReplayOut struct{}

func (m terminals) replay(ctx context.Context, env *module.Env, in ReplayIn) (ReplayOut, error) {
	job, err := call.ParseJobID(in.Job)
	if err != nil {
		return ReplayOut{}, call.Errorf(call.Invalid, "job: %v", err)
	}
	closedfile.Note(ctx, closedfile.Shown)
	f, err := m.recordings.open(job)
	if errors.Is(err, fs.ErrNotExist) {
		return ReplayOut{}, call.Errorf(call.Failed, "this machine has no recording of job %s; terminal.keep and terminal.keep_size in minion.yaml limit the recordings", job)
	}
	if err != nil {
		return ReplayOut{}, err
	}
	defer f.Close()
	open := func(stream.Size, []byte) (stream.Endpoint, error) { return file{f}, nil }
	return ReplayOut{}, m.serve(ctx, env, stream.Target{Open: open})
}

// file is the stream.Endpoint of a replay. It takes no input.
type file struct{ f *os.File }

func (f file) Read(p []byte) (int, error) { return f.f.Read(p) }
func (file) Wait() byte                   { return 0 }
func (file) Input([]byte)                 {}
func (file) EndInput()                    {}
func (file) Resize(stream.Size)           {}
func (file) Close()                       {}
