package agent

import (
	"context"

	"dominion/call"
	"dominion/internal/modules/command"
	"dominion/internal/wire/session"
	"dominion/internal/work/printed"
	"dominion/module"
)

// keepOutput keeps the end of a command's output for those who come to watch it, and all of it for those who get its
// result. Other methods' live output is for its one reader only: a fetched file, for example, is in no result that
// others may read.
func (a *Agent) keepOutput(ctx context.Context, w *Work, env *module.Env) context.Context {
	if !printed.IsCommand(w.verdict.order.Method) {
		return ctx
	}
	env.Stdout = w.recent[0].Tee(session.MaxRecent, env.Stdout)
	env.Stderr = w.recent[1].Tee(session.MaxRecent, env.Stderr)
	return command.WithSpool(ctx, a.spool)
}

// answerPage answers session.page.
func (a *Agent) answerPage(args []byte) (page session.Page, err error) {
	var in session.PageArgs
	if err := DecodeArgs(args, &in); err != nil {
		return page, err
	}
	id, err := call.ParseJobID(in.Job)
	if err != nil {
		return page, call.Errorf(call.Invalid, "%v", err)
	}
	page.Data, err = a.spool.ReadPage(id, in.Digest, in.Offset, session.PageSize)
	return page, err
}

// answerOutput answers session.output, for a job whose result the peer may ask for too.
func (l *Link) answerOutput(args []byte) (out session.RecentOutput, err error) {
	var in session.OutputArgs
	if err := DecodeArgs(args, &in); err != nil {
		return out, err
	}
	id, err := call.ParseJobID(in.Job)
	if err != nil {
		return out, call.Errorf(call.Invalid, "%v", err)
	}
	if w := l.agent.workers.find(id); w != nil && l.brought(id) != nil {
		for i := range w.recent {
			out.Data[i], out.At[i] = w.recent[i].Since(in.From[i], min(in.Limit, session.MaxRecent))
		}
	}
	return out, nil
}
