package presence

import (
	"context"
	"errors"
	"time"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the watch over offline and refusing machines to the daemon.
func (w *Watcher) Part() core.Part {
	return core.Part{
		OnAnswer: w.Answered,
		Load:     func(ctx context.Context) error { return errors.Join(w.LoadRefusals(ctx), w.Load(ctx)) },
		Arrived: func(s *session.Session) {
			if st, ok := w.Fleet.State(s.Peer().Name); ok && st.Refusal.NeedsRecheck() {
				w.AskAgain(s)
			}
		},
		Notices: w.listUnsupportedNotices,
		Collect: w.collectMetrics,
		Tasks: []*core.Task{
			core.OnChange("store presence", w.Save).AtMostEvery(core.Tick),
			core.OnChange("raise events about offline machines", w.Raise).AlsoWhile(w.awaitsAbsent.Load),
			core.Every(5*time.Minute, "recheck the machines that refuse orders", core.NeverFails(func(context.Context) {
				w.Background.Go(w.CheckRefusals)
			})),
			core.Every(10*time.Minute, "send an audit checkpoint to every machine", core.NeverFails(func(context.Context) {
				w.Background.Go(w.ShowCheckpoints)
			})),
		},
		FromMachines: []session.Route{
			session.HandleReport(session.MethodRefused, func(_ context.Context, s *session.Session, _ []byte) error {
				w.AskAgain(s)
				return nil
			}),
		},
	}
}
