package jobs

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/answer"
	"dominion/internal/wire/session"
	"dominion/internal/work/job"
)

// groupReader reads groups of results and bounds the total number of names in them.
type groupReader struct {
	scope *job.Scope
	names int // so far
}

// next returns the next group, or io.EOF at a clean end.
func (t *groupReader) next(in *bufio.Reader) (job.HopResults, error) {
	most := len(t.scope.Machines())
	for limit := eventLimit(most); ; {
		ev, err := readEvent(in, limit)
		if err != nil {
			return job.HopResults{}, err
		}
		g := job.HopResults{}
		if ev.GetResults() != nil {
			if g, err = toldOfPB(t.scope, ev.GetResults()); err != nil {
				return g, err
			}
		}
		if t.names += max(len(g.At)+len(g.Others), 1); t.names > most+maxSurplus {
			return g, fmt.Errorf("%w: it reports more machines than the order targets", errEvent)
		}
		if ev.GetResults() != nil {
			return g, nil
		}
	}
}

// eventReader reads groups of results from a stream.
type eventReader struct {
	st     *session.Stream
	told   groupReader
	groups chan job.HopResults // closed at the end; err is set then
	done   chan struct{}
	err    error // nil after a clean end
}

func (c *hopCall) readEvents(st *session.Stream) *eventReader {
	er := &eventReader{st: st, told: groupReader{scope: c.r.Run.Plan.Scope}, groups: make(chan job.HopResults), done: make(chan struct{})}
	go er.read() // ends with the stream, at the latest with the session
	return er
}

func (er *eventReader) stop() {
	close(er.done)
	er.st.CloseWithReason("the stream is no longer needed")
}

func (er *eventReader) read() {
	defer close(er.groups)
	for in := bufio.NewReader(er.st); ; {
		g, err := er.told.next(in)
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			er.err = err
			er.st.CloseWithReason("cannot read the stream")
			return
		}
		select {
		case er.groups <- g:
		case <-er.done:
			return
		}
	}
}

// errEvent is wrapped by every error about a sub-overlord's events.
var errEvent = errors.New("malformed event")

// readEvent reads a length-prefixed event. It returns io.EOF at a clean end.
func readEvent(in *bufio.Reader, limit uint64) (*apipb.CallEvent, error) {
	n, err := binary.ReadUvarint(in)
	if errors.Is(err, io.EOF) { // only before the first byte
		return nil, io.EOF
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errEvent, err)
	}
	if n > limit {
		return nil, fmt.Errorf("%w: it has %d bytes, and the limit is %d", errEvent, n, limit)
	}
	var b []byte
	for len(b) < int(n) { // allocate in step with the data that arrives
		part := make([]byte, min(int(n)-len(b), max(64<<10, len(b))))
		if _, err := io.ReadFull(in, part); err != nil {
			return nil, fmt.Errorf("%w: %w", errEvent, noEOF(err))
		}
		if b == nil {
			b = part
		} else {
			b = append(b, part...)
		}
	}
	ev := new(apipb.CallEvent)
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, ev); err != nil {
		return nil, fmt.Errorf("%w: %v", errEvent, err)
	}
	return ev, nil
}

func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// WriteEvent writes a length-prefixed event.
func WriteEvent(to io.Writer, ev *apipb.CallEvent) error {
	b, err := AppendEvent(nil, ev)
	if err == nil {
		_, err = to.Write(b)
	}
	return err
}

// AppendEvent appends a length-prefixed event to b.
func AppendEvent(b []byte, ev *apipb.CallEvent) ([]byte, error) {
	n := proto.Size(ev)
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(binary.AppendUvarint(slices.Grow(b, n+binary.MaxVarintLen32), uint64(n)), ev)
	if err != nil {
		return nil, fmt.Errorf("encode event: %w", err)
	}
	return b, nil
}

// toldOfPB checks and converts a group of results from a sub-overlord.
func toldOfPB(scope *job.Scope, p *apipb.ResultGroup) (job.HopResults, error) {
	at, others, err := scope.Find(p.Names)
	if err != nil {
		return job.HopResults{}, fmt.Errorf("%w: %v", errEvent, err)
	}
	names := len(at) + len(others)
	if names == 0 || len(p.Output) > maxResult || p.Cut > maxCut {
		return job.HopResults{}, fmt.Errorf("%w: invalid counts (%d machines, %d bytes of output, %d bytes dropped)",
			errEvent, names, len(p.Output), p.Cut)
	}
	g := job.HopResults{At: at, Others: others, Code: call.Code(p.Code), Detail: truncate.Bytes(p.Detail, session.MaxDetail), Output: p.Output, Cut: p.Cut}
	g.Cause = answer.FindCause(p)
	if len(p.TookUs) == len(at) && len(others) == 0 {
		g.Took = p.TookUs
	}
	return g, nil
}
