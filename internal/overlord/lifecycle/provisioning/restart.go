package provisioning

import (
	"context"

	"dominion/internal/wire/session"
	"dominion/internal/work/steps"
)

// answerRestart answers session.MethodRestart.
func (ns *Service) answerRestart(
	ctx context.Context, s *session.Session, args steps.Restart,
) (session.RestartResult, error) {
	out, err := ns.jobs.TakeRestart(ctx, s, args)
	if err != nil || args.Job != "" || ns.prov == nil {
		return out, err
	}

	status, err := ns.jobs.ReadNode(ctx, s.Peer().Name)
	if err == nil {
		out.Problem = ns.prov.service.FindBootProblem(ctx, status)
	}
	return out, err
}
