package jobs

import (
	"context"
	"strings"

	"dominion/api/apipb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/overlord/shared/caller"
	"dominion/internal/store"
	"dominion/internal/sys/closedfile"
)

// secrecy is what a job's results hide from one caller.
type secrecy struct {
	signer    string
	isPrivate bool
	isTrusted bool // isTrusted reports whether the caller is the signer, or root on the socket.
}

func findSecrecy(ctx context.Context, signer string, isPrivate bool) secrecy {
	return secrecy{signer: signer, isPrivate: isPrivate, isTrusted: caller.From(ctx).MaySeeSecretsOf(signer)}
}

func findStoredSecrecy(ctx context.Context, j store.Job) secrecy {
	return findSecrecy(ctx, j.Operator, call.Private(j.Salt) || hasPrivateLine(j.Note))
}

// hides decides who sees a result, for every route that returns one. Without an output, it answers for what a machine
// prints meanwhile, and for warnings.
func (s secrecy) hides(output []byte) bool {
	return !s.isTrusted && (s.isPrivate || closedfile.Shown.IsIn(output))
}

// showGroup leaves only the status of a result that is hidden. An error stays, because the audit log has it too.
func (s secrecy) showGroup(g *apipb.ResultGroup) {
	if !s.hides(g.Output) {
		g.Output = closedfile.RemoveMarks(g.Output)
		return
	}

	g.Withheld = true
	g.Output = nil
	g.Cut = 0
	if call.Code(g.Code) == call.OK {
		g.Detail = "only " + s.signer + " and root on the overlord's host may see this result"
	}
}

// secretSender passes on the events of a job to an operator.
type secretSender struct {
	secrecy
	out eventSender
}

// Send implements eventSender.
func (s secretSender) Send(ev *apipb.CallEvent) error {
	switch e := ev.Event.(type) {
	case *apipb.CallEvent_Results:
		s.showGroup(e.Results)
	case *apipb.CallEvent_Output, *apipb.CallEvent_Recent:
		if s.hides(nil) {
			return nil
		}
	}
	return s.out.Send(ev)
}

// guardSecrets returns the sender for a watcher of a job.
func (jm *Manager) guardSecrets(ctx context.Context, run *Running, j store.Job, out eventSender) eventSender {
	if run == nil {
		return secretSender{secrecy: findStoredSecrecy(ctx, j), out: out}
	}
	p := run.Run.Plan
	return secretSender{secrecy: findSecrecy(ctx, p.Operator, call.Private(p.Salt)), out: out}
}

// hasCopiedToClosed reports whether a machine has put the files of a closed job into a closed place.
func (jm *Manager) hasCopiedToClosed(id call.JobID) bool {
	for g, err := range jm.Storage.DB.Results(jm.Life, id, 0) {
		if err != nil || closedfile.Written.IsIn(g.Output) {
			return true
		}
	}
	return false
}

// hasPrivateLine recognises a private job after its salt is gone.
func hasPrivateLine(note audit.Note) bool {
	line, _ := note.Text()
	return strings.HasSuffix(line, " (private)")
}
