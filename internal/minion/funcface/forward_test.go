package funcface

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/minion/agent"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/wire/session"
)

// leafLog is an own log that gives two leaves at a time.
type leafLog struct {
	leaves [][]byte
	size   int64
	err    error
}

// newLeafLog makes a record for each letter: f of a Func call, and o of an order. Any other letter is damage.
func newLeafLog(t *testing.T, kinds string) *leafLog {
	l := &leafLog{size: int64(len(kinds))}
	for _, kind := range kinds {
		leaf := []byte("noise")
		if caller, ok := map[rune]string{'f': "operator/alice", 'o': ""}[kind]; ok {
			leaf = Must[[]byte](t)(audit.EncodeMinion(&auditpb.MinionRecord{Method: "test.ping", Caller: caller}))
		}
		l.leaves = append(l.leaves, leaf)
	}
	return l
}

func (l *leafLog) Checkpoint() audit.Checkpoint { return audit.Checkpoint{LogID: "own", Size: l.size} }

func (l *leafLog) Read(from int64, _ int) (audit.Page, error) {
	return audit.Page{From: from, Leaves: l.leaves[from:min(int(from)+2, len(l.leaves))]}, l.err
}

func TestRecordsAreForwardedFromTheOverlordsPosition(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, log string
		answers   []any
		sent      string // It has the indexes in each call.
		warns     string
	}{
		{"all", "fooooof", []any{Position(0), Position(2), Position(7)}, "[[] [0] [6]]", ""},
		{"the rest", "ffoo", []any{Position(1), Position(3)}, "[[] [1]]", ""},
		{"no position", "f", []any{ErrFault, Position(0), Position(1)}, "[[] [] [0]]", ErrFault.Error()},
		{"an unreadable position", "f", []any{Position(-1), Position(0), Position(1)}, "[[] [] [0]]", "cannot be read"},
		{"a refusal", "f", []any{Position(0), ErrFault, Position(1)}, "[[] [0] [0]]", ErrFault.Error()},
		{"a loss", "ff", []any{Position(0), Position(1), Position(2)}, "[[] [0 1] [0 1]]", "acknowledged records " +
			"only up to 1"},
		{"a damaged log", "x", []any{Position(0)}, "[[]]", "read this machine's own log"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := parttest.New(t, Part(Options{ACLDir: t.TempDir(), Own: newLeafLog(t, tt.log)}))
				log := m.Book
				_, desk := m.Connect(session.MethodRecords, tt.answers...)
				Pass(30 * time.Second)
				var sent [][]int64
				for i, args := range desk.Calls() {
					var in session.RecordsArgs
					WantNil(t, json.Unmarshal([]byte(args), &in))
					sent = append(sent, nil)
					for _, l := range in.Leaves {
						sent[i] = append(sent[i], l.Index)
					}
				}
				if fmt.Sprint(sent) != tt.sent || log.Count(tt.warns) == 0 ||
					(log.Count("cannot send a report") == 0) != (tt.warns == "") {
					t.Errorf("sent %v; want %s and the warning %q:\n%s", sent, tt.sent, tt.warns, log)
				}
			})
		})
	}
}

func TestLogThatCannotBeReadIsNotSkipped(t *testing.T) {
	t.Parallel()
	for says, log := range map[string]*leafLog{ErrFault.Error(): {size: 1, err: ErrFault}, "no records were returned": {size: 1}} {
		_, _, err := collect(log, 0)
		WantError(t, err, says)
	}
}

// Records of orders are passed over, those of the Func face collected as far as one
// call holds, and what the log has dropped is counted.
func TestCollect(t *testing.T) {
	t.Parallel()
	log, err := audit.OpenFileLog(filepath.Join(t.TempDir(), "log"), audit.FileLogOptions{Segment: 20_000, Keep: 60_000})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	recorder, _ := newRecorder(t, func(o *agent.Options) { o.Own = log })
	order := &auditpb.MinionRecord{Job: make([]byte, 16), Method: "test.ping", Operator: "alice", Overlord: "dc1"}
	add := func(n int, face bool) {
		t.Helper()
		for range n {
			if face {
				if err := recorder.Begin(funcd.Record{ID: call.JobID{1}, Caller: "operator/alice", Address: "x", Method: "test.ping"}); err != nil {
					t.Fatal(err)
				}
			} else if _, err := log.Append(order); err != nil {
				t.Fatal(err)
			}
		}
	}
	add(3, false)
	add(2, true)
	add(1, false)
	args, end, err := collect(log, 0)
	if err != nil || end != 6 || args.Next != 6 || len(args.Leaves) != 2 || args.Leaves[0].Index != 3 || args.Leaves[1].Index != 4 || args.Lost != 0 {
		t.Errorf("collect = %+v, %d, %v", args, end, err)
	}
	if args, _, err := collect(log, 6); err != nil || args.Next != 6 || len(args.Leaves) != 0 {
		t.Errorf("collect from the end = %+v, %v", args, err)
	}
	add(session.MaxRecords+1, true)
	args, end, err = collect(log, 4)
	if err != nil || len(args.Leaves) != session.MaxRecords || args.Leaves[0].Index != 4 || args.Next >= end {
		t.Errorf("collect = %d leaves up to %d of %d, %v", len(args.Leaves), args.Next, end, err)
	}
	if args, _, err = collect(log, args.Next); err != nil || len(args.Leaves) != 2 {
		t.Errorf("collect = %d leaves, %v; want the last two", len(args.Leaves), err)
	}
	for first := int64(-1); first <= 0; { // until the oldest records are dropped
		add(100, false)
		first = log.First()
	}
	if args, _, err := collect(log, 0); err != nil || args.Lost != log.First() || args.Next <= args.Lost {
		t.Errorf("collect = %d lost up to %d, %v; the log begins at %d", args.Lost, args.Next, err, log.First())
	}
}
