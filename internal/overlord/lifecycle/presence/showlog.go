package presence

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

// maxShowing limits how many machines are shown a checkpoint at a time.
const maxShowing = 64

// ShowCheckpoints sends the current checkpoint to every connected machine, which remembers it. It returns
// once all have answered or timed out.
func (w *Watcher) ShowCheckpoints() {
	var g errgroup.Group
	g.SetLimit(maxShowing)
	for _, s := range w.Fleet.Sessions() {
		g.Go(func() error {
			w.checkMachine(s)
			return nil
		})
	}
	_ = g.Wait() // they return no errors
}

// ShowCheckpointTo is ShowCheckpoints for one session. It reports whether the machine has answered.
func (w *Watcher) ShowCheckpointTo(s *session.Session) bool { return w.checkMachine(s) }

// checkMachine shows a machine the current checkpoint, and records its clock and whether it accepts the
// log. heard is false without an answer. Concurrent callers share one run, because a proof refers to the
// session's last question.
func (w *Watcher) checkMachine(s *session.Session) (heard bool) {
	return shareInRevision(&w.showing, fmt.Sprintf("%p", s), w.Storage.Revision, func() bool { return w.checkMachineOnce(s) })
}

// shareInRevision runs tell, or joins the running call for key. A call that began before a recovery or an amendment
// lacks its statement, so a caller from after it starts another.
func shareInRevision(runs *singleflight.Group, key string, revision func() uint64, tell func() bool) bool {
	type run struct {
		revision uint64
		heard    bool
	}
	for wanted := revision(); ; {
		v, _, _ := runs.Do(key, func() (any, error) { return run{revision(), tell()}, nil })
		if r := v.(run); r.revision >= wanted {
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
		w.NoteAnswer(s, truncate.Line(why, sessiontable.MaxRefusal), said)
		return true
	}
	w.Log.Debug("cannot send the audit checkpoint to the machine", "machine", s.Peer().Name, "error", err)
	return false
}

// showCheckpoint asks a machine for its checkpoints and proves that the log extends them. It must ask each
// time, because other sessions and our own HELLO also offer checkpoints. If one arrives between the
// question and the proof, the agent may refuse the proof, and is asked again. said is the machine's
// answer, even if it refuses the proof.
func (w *Watcher) showCheckpoint(s *session.Session) (said session.CheckpointResult, err error) {
	ctx, cancel := context.WithTimeout(w.Life, sessiontable.CallTimeout)
	defer cancel()
	var refused error
	var before [][]byte
	for {
		now, err := sendLogHead(ctx, s, nil)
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
		if _, refused = sendLogHead(ctx, s, head); call.CodeOf(refused) != call.AuditRefused {
			return now, refused
		}
		before = now.Checkpoints
	}
}

// sendLogHead sends a machine the log's head, unless head is nil, and returns the checkpoints that the
// machine then has.
func sendLogHead(ctx context.Context, s *session.Session, head *fleetpb.LogHead) (out session.CheckpointResult, err error) {
	var args session.CheckpointArgs
	if head != nil {
		if args.Head, err = proto.Marshal(head); err != nil {
			return out, fmt.Errorf("encode checkpoint: %w", err)
		}
	}
	err = s.Ask(ctx, session.MethodCheckpoint, args, &out)
	return out, err
}
