package presence

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/fleet"
	"dominion/internal/session"
	"dominion/internal/truncate"
)

// maxShowing is how many machines are told of a checkpoint at a time.
const maxShowing = 64

// ShowCheckpoints tells every machine of today's checkpoint, so that it remembers how
// far the log has come. It returns when all have answered or were given up.
func (w *Watcher) ShowCheckpoints() {
	var g errgroup.Group
	g.SetLimit(maxShowing)
	for _, s := range w.Fleet.Sessions() {
		g.Go(func() error {
			w.checkMachine(s)
			return nil
		})
	}
	_ = g.Wait() // they give none
}

// checkMachine shows one machine today's checkpoint and notes whether it accepts the
// log, and how its clock goes. heard is false when it did not say. Who asks while that goes on
// gets the same answer: a proof continues the last question of a session.
func (w *Watcher) checkMachine(s *session.Session) (heard bool) {
	epoch := func() uint64 {
		c, _ := w.Storage.DB.Checkpoint()
		return c.Epoch
	}
	return shareInEpoch(&w.showing, fmt.Sprintf("%p", s), epoch, func() bool { return w.checkMachineOnce(s) })
}

// shareInEpoch runs tell, or shares the run of that key that is under way. A run that began before
// the log was recovered shows the old log, so a caller from after the recovery runs another.
func shareInEpoch(runs *singleflight.Group, key string, epoch func() uint64, tell func() bool) bool {
	type run struct {
		epoch uint64
		heard bool
	}
	for wanted := epoch(); ; {
		v, _, _ := runs.Do(key, func() (any, error) { return run{epoch(), tell()}, nil })
		if r := v.(run); r.epoch >= wanted {
			return r.heard
		}
	}
}

func (w *Watcher) checkMachineOnce(s *session.Session) (heard bool) {
	said, err := w.showCheckpoint(s)
	switch {
	case err == nil:
		w.NoteAnswer(s, "", said)
		return true
	case call.CodeOf(err) == call.AuditRefused:
		why := call.DetailOf(err)
		w.NoteAnswer(s, truncate.Line(why, fleet.MaxRefusal), said)
		return true
	}
	w.Log.Debug("checkpoint not shown", "machine", s.Peer().Name, "error", err)
	return false
}

// showCheckpoint asks a machine what it remembers, and proves that the log continues
// that. Nobody else's word counts for it: other sessions, and our own HELLO, tell the
// machine of checkpoints that it takes or refuses. When that happens between question
// and proof, an agent of an older release refuses the proof, and is asked again. said is
// what it answered, also when it refuses the proof.
func (w *Watcher) showCheckpoint(s *session.Session) (said session.CheckpointResult, err error) {
	ctx, cancel := context.WithTimeout(w.Life, fleet.CallTimeout)
	defer cancel()
	var refused error
	var before [][]byte
	for {
		now, err := tellHead(ctx, s, nil)
		if err != nil {
			return now, err
		}
		if refused != nil && slices.EqualFunc(now.Checkpoints, before, bytes.Equal) {
			return now, refused
		}
		head, err := w.Storage.Head(ctx, s.Peer().Name, now.Checkpoints)
		if err != nil {
			return now, err
		}
		if _, refused = tellHead(ctx, s, head); call.CodeOf(refused) != call.AuditRefused {
			return now, refused
		}
		before = now.Checkpoints
	}
}

// tellHead tells a machine of the log's head, unless that is nil, and gives what the
// machine remembers then.
func tellHead(ctx context.Context, s *session.Session, head *fleetpb.LogHead) (out session.CheckpointResult, err error) {
	var args session.CheckpointArgs
	if head != nil {
		if args.Head, err = proto.Marshal(head); err != nil {
			return out, fmt.Errorf("encode checkpoint: %w", err)
		}
	}
	b, err := json.Marshal(args)
	if err != nil {
		return out, fmt.Errorf("encode checkpoint: %w", err)
	}
	if b, err = s.Call(ctx, session.MethodCheckpoint, b); err != nil {
		return out, err
	}
	if err := json.Unmarshal(b, &out); err != nil {
		return out, call.Errorf(call.Invalid, "the answer to %s: %v", session.MethodCheckpoint, err)
	}
	return out, nil
}
