package jobs

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"dominion/api/apipb"
	"dominion/internal/work/job"
	"dominion/target"
)

func framed(t testing.TB, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.AppendUvarint(nil, uint64(len(b))), b...)
}

func resultsEvent(g *apipb.ResultGroup) *apipb.CallEvent {
	return &apipb.CallEvent{Event: &apipb.CallEvent_Results{Results: g}}
}

// What a sub-overlord answers: it ends in order, or with one sentinel; what is
// taken can be kept, and is read again as it is.
func FuzzEvents(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{0})
	f.Add([]byte("\x10what is this, an event?"))
	f.Add(binary.AppendUvarint(nil, 1<<40))
	f.Add(bytes.Repeat([]byte{0xff}, 11))
	f.Add(framed(f, resultsEvent(&apipb.ResultGroup{Names: "web[01-20]", Output: []byte(`{"ok":true}`), TookUs: make([]uint64, 20)})))
	f.Add(framed(f, resultsEvent(&apipb.ResultGroup{Names: "a", Cut: 1<<64 - 1})))
	f.Add(framed(f, resultsEvent(&apipb.ResultGroup{Names: "a", Code: 12, Detail: "gone", TookUs: []uint64{1<<64 - 1}})))
	f.Add(framed(f, &apipb.CallEvent{Event: &apipb.CallEvent_Output{Output: &apipb.Output{Machine: "a", Stream: "stdout", Data: []byte("x")}}}))
	scope, err := job.NewScope(job.Whom{Names: []string{"a", "web01", "web02", "web07", "web19"}})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		in := bufio.NewReader(bytes.NewReader(b))
		for {
			ev, err := readEvent(in, 1<<16)
			if errors.Is(err, io.EOF) {
				return
			}
			if err != nil {
				if !errors.Is(err, errEvent) {
					t.Fatalf("%v is no %v", err, errEvent)
				}
				return
			}
			if ev.GetResults() == nil {
				continue
			}
			g, err := toldOfPB(scope, ev.GetResults())
			if err != nil {
				if !errors.Is(err, errEvent) {
					t.Fatalf("%v is no %v", err, errEvent)
				}
				continue
			}
			if len(g.At)+len(g.Others) == 0 || int64(g.Cut) < 0 || len(g.Took) != 0 && len(g.Took) != len(g.At) {
				t.Fatalf("%+v", g)
			}
			same := job.Group{Names: slices.Clone(g.Others), Code: g.Code, Detail: g.Detail, Output: g.Output, Cut: g.Cut}
			for _, us := range g.Took {
				same.Took = append(same.Took, job.Micros(us))
			}
			for _, i := range g.At {
				same.Names = append(same.Names, scope.Machines()[i])
			}
			same.Folded = target.Fold(same.Names)
			var again bytes.Buffer
			if err := WriteEvent(&again, resultsEvent(groupPB(same))); err != nil {
				t.Fatal(err)
			}
			back, err := readEvent(bufio.NewReader(&again), 1<<24)
			if err != nil {
				t.Fatal(err)
			}
			h, err := toldOfPB(scope, back.GetResults())
			if err != nil || !slices.Equal(h.At, g.At) || !slices.Equal(h.Others, g.Others) || h.Code != g.Code || h.Detail != g.Detail || !bytes.Equal(h.Output, g.Output) || h.Cut != g.Cut {
				t.Fatalf("%+v is read as %+v, %v", g, h, err)
			}
		}
	})
}

// The size of an event follows from the number of machines.
func TestEventLimit(t *testing.T) {
	for n, want := range map[int]uint64{1: 1<<20 + 16<<10 + 264, 1000: 1<<20 + 16<<10 + 264_000, 1 << 20: maxEvent} {
		if got := eventLimit(n); got != want {
			t.Errorf("%d machines: %d bytes; want %d", n, got, want)
		}
	}
}
