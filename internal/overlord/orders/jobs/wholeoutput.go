package jobs

import (
	"context"
	"encoding/json"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/overlord/shared/subquery"
	"dominion/internal/wire/session"
	"dominion/internal/work/printed"
	"dominion/target"
)

// A long output stays on its machine. An overlord passes it on in pages, and stores none.
const (
	pagesInFlight = 4
	pageWait      = 40 * time.Second // A client gives up on an overlord that sends nothing for 45 s.
)

// ReadOutput implements HistoryServiceHandler.
func (jm *Manager) ReadOutput(
	ctx context.Context, r *apipb.ReadOutputRequest, out *connect.ServerStream[apipb.OutputPage],
) error {
	path, err := jm.admitReader(ctx, r.Job, r.Machine)
	if err != nil {
		return err
	}
	if r.Size > printed.MaxWhole || r.Offset > r.Size {
		return call.Errorf(call.Invalid, "the size must be at most 1 GiB, and the offset at most the size")
	}

	for offset, size := int64(r.Offset), int64(r.Size); offset < size; {
		var pages []*session.Page
		var asking errgroup.Group
		for ; offset < size && len(pages) < pagesInFlight; offset += session.PageSize {
			page := new(session.Page)
			pages = append(pages, page)
			args := session.PageArgs{Job: r.Job, Digest: r.Sha256, Offset: offset, Path: path}
			asking.Go(func() (err error) {
				*page, err = jm.askForPage(ctx, args)
				if err == nil && int64(len(page.Data)) != min(session.PageSize, size-args.Offset) {
					return call.Errorf(call.Failed, "the output on the machine does not have %d bytes", size)
				}
				return err
			})
		}
		if err := asking.Wait(); err != nil {
			return err
		}

		for _, page := range pages {
			if err := out.Send(&apipb.OutputPage{Data: page.Data}); err != nil {
				return err
			}
		}
	}
	return nil
}

// admitReader checks that the caller may see a machine's result. It returns the path that the job's call took.
func (jm *Manager) admitReader(ctx context.Context, id, machine string) (path []string, _ error) {
	j, err := jm.oneJob(ctx, id)
	if err != nil {
		return nil, err
	}
	view := jm.findView(ctx, j)
	if err := jm.checkOutputs(ctx, j, view); err != nil {
		return nil, err
	}
	visible := j.Names
	if view != nil {
		visible = target.Fold(view.machines)
	}
	run := jm.Table.job(j.ID)

	switch {
	case !target.Contains(visible, machine) || !printed.IsCommand(j.Method):
		return nil, call.Errorf(call.NotFound, "job %s has run no command on %.80q", j.ID, machine)
	case findStoredSecrecy(ctx, j).hides(nil):
		return nil, call.Errorf(call.Denied, "only %s and root on the overlord's host may see this result", j.Operator)
	case j.Dropped, run != nil && run.redactedBy.Load() != nil:
		return nil, call.Errorf(call.NotFound, "the job's outputs have been removed")
	case !j.Closed.IsZero() && time.Since(j.Closed) > printed.KeepFor && j.Late == 0:
		return nil, call.Errorf(call.NotFound, "a machine keeps it only for an hour")
	}

	routes, err := j.Routes()
	if err != nil || target.Contains(routes.Reach.GetMachines(), machine) {
		return []string{machine}, err
	}
	return append(listHops(routes.Reach.GetBelow(), machine), machine), nil
}

// listHops returns the sub-overlords on the way to a machine.
func listHops(branches []*fleetpb.Branch, machine string) []string {
	for _, b := range branches {
		if leadsTo(b, machine) {
			return append([]string{b.Name}, listHops(b.Below, machine)...)
		}
	}
	return nil
}

// askForPage asks the first peer of the path.
func (jm *Manager) askForPage(ctx context.Context, args session.PageArgs) (page session.Page, _ error) {
	ctx, stop := context.WithTimeoutCause(ctx, pageWait, call.Errorf(call.NoAnswer, "no answer within %s", pageWait))
	defer stop()

	peer := args.Path[0]
	args.Path = args.Path[1:]
	method := session.MethodPage
	if len(args.Path) > 0 {
		method = session.MethodPageBelow
	}
	err := subquery.Ask(ctx, jm.Core, peer, method, args, &page)
	return page, err
}

// answerPageBelow answers session.page_below, for a job that came from the parent.
func (jm *Manager) answerPageBelow(ctx context.Context, raw []byte) (none session.Page, _ error) {
	var args session.PageArgs
	if json.Unmarshal(raw, &args) != nil || len(args.Path) == 0 {
		return none, call.Errorf(call.Invalid, "expected a job, a digest and a path")
	}
	if err := subquery.CheckDepth(len(args.Path) - 1); err != nil {
		return none, err
	}
	j, err := jm.oneJob(ctx, args.Job)
	if err != nil {
		return none, err
	}
	if !IsFromParent(nil, j) {
		return none, call.Errorf(call.NotFound, "no job %s", j.ID)
	}
	return jm.askForPage(ctx, args)
}
