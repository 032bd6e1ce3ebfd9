package client

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
	"unicode/utf8"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/errtext"
	"dominion/internal/work/printed"
)

const (
	maxSources      = 3           // maxSources limits the machines that are asked for one output.
	offlinePatience = time.Minute // Machines reconnect within this time after their overlord has restarted.
)

// fetchedOutputs holds the long outputs of a job in one temporary file without a name.
type fetchedOutputs struct {
	file     *os.File // file is nil before the first output.
	size     int64
	byDigest map[string]*io.SectionReader
	// stalledSince is the time of the first failure after the last progress. All outputs share it, so that many
	// offline machines do not add up.
	stalledSince time.Time
}

// CompleteOutput returns the group with all of a command's output in place of its beginning and end. If that cannot be
// fetched, a success becomes a failure with the cause call.NotKept. Results, ByMachine and Groups do this by
// themselves. Only the job's reader may call it.
func (j *Job) CompleteOutput(g *Group) *Group {
	if !j.isCommand || g.Cut > 0 {
		return g.FailIfAnswerMissing()
	}

	whole := *g
	for _, s := range printed.ListStreams(g.Output) {
		if !s.IsTruncated() {
			continue
		}
		r, err := j.OpenOutput(g.Names, s, 0)
		if err == nil {
			whole.Output, err = InlineOutput(whole.Output, s.Name, r)
		}
		if err != nil && whole.Status == call.Answered {
			whole.markNotKept(fmt.Sprintf("%s%d bytes of its %s are missing: %s", errtext.RanBut,
				s.CountMissing(), s.Name, call.DetailOf(err)))
		}
	}
	return &whole
}

// InlineOutput returns a command's result with the content of r as one of its streams.
func InlineOutput(result []byte, stream string, r *io.SectionReader) ([]byte, error) {
	data := make([]byte, r.Size())
	if _, err := io.ReadFull(r, data); err != nil {
		return result, err
	}
	if utf8.Valid(data) {
		return printed.ReplaceStream(result, stream, string(data), false), nil
	}
	return printed.ReplaceStream(result, stream, base64.StdEncoding.EncodeToString(data), true), nil
}

// OpenOutput returns one stream of a result from an offset on. What the result lacks comes from one of the machines,
// and an equal output is fetched only once. The reader is valid until Close. Only the job's reader may call it.
func (j *Job) OpenOutput(machines []string, s printed.Stream, from uint64) (*io.SectionReader, error) {
	end := s.Tail
	if s.CountMissing() == 0 {
		end = slices.Concat(s.Head, s.Tail)
	}
	wanted := s.Total - min(from, s.Total)
	known := j.outputs.byDigest[s.Digest]

	switch {
	case wanted <= uint64(len(end)):
		return io.NewSectionReader(bytes.NewReader(end), int64(len(end))-int64(wanted), int64(wanted)), nil
	case s.Total > printed.MaxWhole:
		return nil, errors.New("a machine keeps at most 1 GiB")
	case s.Digest == "":
		return nil, errors.New("the machine has not kept it")
	case known != nil && uint64(known.Size()) == s.Total:
		return io.NewSectionReader(known, int64(from), int64(wanted)), nil
	}
	return j.fetchOutput(machines, s, from)
}

func (j *Job) fetchOutput(machines []string, s printed.Stream, from uint64) (_ *io.SectionReader, err error) {
	o := &j.outputs
	if o.file == nil {
		if o.file, err = os.CreateTemp("", "dominion-output-"); err != nil {
			return nil, err
		}
		_ = os.Remove(o.file.Name()) // It has the mode 0600 anyway.
		o.byDigest = make(map[string]*io.SectionReader)
	}

	sum := sha256.New()
	req := &apipb.ReadOutputRequest{Job: j.ID.String(), Sha256: s.Digest, Size: s.Total, Offset: from}
	if err := j.receiveOutput(machines, req, io.MultiWriter(io.NewOffsetWriter(o.file, o.size), sum)); err != nil {
		return nil, err
	}
	if from == 0 && hex.EncodeToString(sum.Sum(nil)) != s.Digest {
		return nil, errors.New("the bytes that arrived do not match the digest in the result")
	}

	r := io.NewSectionReader(o.file, o.size, int64(s.Total-from))
	o.size += r.Size()
	if from == 0 {
		o.byDigest[s.Digest] = r
	}
	return r, nil
}

// receiveOutput asks the machines in turn, and resumes after a broken connection.
func (j *Job) receiveOutput(machines []string, req *apipb.ReadOutputRequest, w io.Writer) (err error) {
	sources := slices.Clone(machines[:min(len(machines), maxSources)])
	backoff := j.conn.timeouts.newBackoff()
	for len(sources) > 0 {
		req.Machine = sources[0]
		sources = sources[1:]
		if err = j.receivePages(req, w); err == nil {
			return nil
		}

		j.outputs.stalledSince = cmp.Or(j.outputs.stalledSince, time.Now())
		if time.Since(j.outputs.stalledSince) < j.findPatience(err) {
			sources = append(sources, req.Machine)
			if err := j.line.pause(backoff.Next()); err != nil {
				return err
			}
		}
	}
	return err
}

// findPatience returns how long a fetch is repeated after an error.
func (j *Job) findPatience(err error) time.Duration {
	switch code := call.CodeOf(err); {
	case transient(err):
		return j.line.limit
	case code == call.NoSession, code == call.SessionLost, code == call.NoAnswer:
		return min(j.line.limit, offlinePatience)
	}
	return 0
}

// receivePages moves req.Offset past the bytes that it has written.
func (j *Job) receivePages(req *apipb.ReadOutputRequest, w io.Writer) error {
	pages, err := j.line.readOutput(req)
	if err != nil {
		return err
	}
	defer pages.Close() //nolint:errcheck // It was read to its end, or is given up.

	for pages.Receive() {
		data := pages.Msg().GetData()
		if len(data) == 0 || uint64(len(data)) > req.Size-req.Offset {
			break
		}
		if _, err := w.Write(data); err != nil {
			return fmt.Errorf("%w; set TMPDIR to a directory with more room", err)
		}
		req.Offset += uint64(len(data))
		j.outputs.stalledSince = time.Time{}
	}
	if req.Offset == req.Size {
		return nil
	}
	return cmp.Or(pages.Err(), errors.New("the overlord sent another number of bytes"))
}

func (o *fetchedOutputs) close() {
	if o.file != nil {
		_ = o.file.Close() // Nobody needs its content any more.
	}
	*o = fetchedOutputs{}
}
