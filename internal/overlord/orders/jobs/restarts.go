package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"dominion/call"
	"dominion/internal/modules/reboot"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/provision"
	"dominion/internal/store"
	"dominion/internal/store/meta"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/steps"
)

// restart is a call that a node has handed over, because its next boot may replace its journal.
type restart struct {
	steps.Restart
	provision.Departure
	Machine string `json:"machine"`

	since time.Time // since is when this process learnt of the restart. A node cannot boot while none runs.
}

var metaRestarts = meta.NewFamily[restart]("restart/", meta.JSON, meta.Warn)

func nameRestart(job, machine string) string { return job + "/" + machine }

// loadRestarts must run before the open jobs are resumed.
func (jm *Manager) loadRestarts(ctx context.Context) error {
	all, err := metaRestarts.All(ctx, jm.Storage.DB)
	for _, re := range all {
		jm.watchRestart(re)
	}
	return err
}

func (jm *Manager) watchRestart(re restart) {
	re.since = time.Now()
	jm.restarts.Store(nameRestart(re.Job, re.Machine), re)
}

// findRestarting returns the open job of a restart, or nil.
func (jm *Manager) findRestarting(re restart) *Running {
	id, _ := call.ParseJobID(re.Job) // No job has the zero id.
	if r := jm.Table.awaiting(id, re.Machine); r != nil && r.Run.Plan.Restarts && id.String() == re.Job {
		return r
	}
	return nil
}

// FindAgentBirth returns provision.Status.AgentBirth.
func (jm *Manager) FindAgentBirth(machine string) time.Time {
	if s, birth := jm.Fleet.Journal(machine); s != nil {
		return birth
	}
	return time.Time{}
}

// ReadNode returns a status without a node for any other machine. It reads the session first, and the node last, so
// that the store's part explains what it has read before.
func (jm *Manager) ReadNode(ctx context.Context, name string) (s provision.Status, err error) {
	s.AgentBirth = jm.FindAgentBirth(name)
	s.Nonce, _, err = storage.Found(jm.Storage.DB.NonceOf(ctx, name))
	if err == nil {
		s.Booted, _, err = storage.MetaBooted.At(name).Get(ctx, jm.Storage.DB)
	}
	if err == nil {
		s.Node, _, err = storage.Found(jm.Storage.DB.Node(ctx, name))
	}
	return s, err
}

// TakeRestart stores the restart that a node announces by session.MethodRestart.
func (jm *Manager) TakeRestart(
	ctx context.Context, s *session.Session, args steps.Restart,
) (out session.RestartResult, err error) {
	if !jm.resumed.Load() {
		return out, call.Errorf(call.Unavailable, "the overlord has not resumed its jobs yet")
	}
	args.Detail = truncate.Bytes(args.Detail, session.MaxDetail)
	re := restart{Restart: args, Machine: s.Peer().Name}
	status, err := jm.ReadNode(ctx, re.Machine)
	if err != nil || status.Node.Name == "" {
		return out, err
	}
	out.Diskless = status.IsDiskless()
	if r := jm.findRestarting(re); r == nil || !r.Run.Awaits(re.Machine) {
		return out, nil
	}

	re.Departure = provision.Departure{
		At: time.Now(), LastBoot: status.Nonce.Created, Failures: status.Node.Failures, VNFS: status.Node.VNFS,
	}
	err = jm.Storage.DB.Update(ctx, func(tx *store.Tx) error {
		return metaRestarts.At(nameRestart(re.Job, re.Machine)).Set(ctx, tx, re)
	})
	if err == nil {
		jm.watchRestart(re)
	}
	return out, err
}

// followRestarts finishes the calls of nodes whose boot is over, and forgets those whose result is stored.
func (jm *Manager) followRestarts(ctx context.Context) (err error) {
	for name, value := range jm.restarts.Range {
		re := value.(restart)
		switch r := jm.findRestarting(re); {
		case jm.mayDiscardResult(r, re.Machine):
			jm.restarts.Delete(name) // After an error, the next process removes the row.
			err = errors.Join(err, jm.Storage.DB.Update(ctx, func(tx *store.Tx) error {
				return metaRestarts.At(name.(string)).Delete(ctx, tx)
			}))
		case r != nil:
			err = errors.Join(err, r.followRestart(ctx, re))
		}
	}
	return err
}

func (r *Running) followRestart(ctx context.Context, re restart) error {
	status, err := r.jm.ReadNode(ctx, re.Machine)
	if err != nil {
		return err
	}

	res := call.Result{Machine: re.Machine, Took: max(time.Since(re.At), 0)}
	switch isBack, failure := status.JudgeRestart(re.Departure); {
	case failure != nil:
		res.Code, res.Detail = call.CodeOf(failure), call.DetailOf(failure)
	case isBack:
		res.Output, err = json.Marshal(reboot.DescribeReimage(re.Note, status.Node.VNFS))
	case status.IsDiskless() || status.HasBootedSince(re.Departure):
		res.Code, res.Detail = call.Timeout, "not back in time: "+status.ExplainSilence(re.Departure)
		if list := r.Run.Plan.Steps; list == nil || time.Since(re.since) < list.LastTimeout() {
			r.Run.SetOverdue(steps.FinishAnnounced(re.Restart, res))
			return nil
		}
	default:
		return nil // It may return from its disk, and answer by itself.
	}
	r.Run.End(re.Machine, steps.FinishAnnounced(re.Restart, res))
	return err
}
