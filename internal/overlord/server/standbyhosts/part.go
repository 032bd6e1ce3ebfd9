package standbyhosts

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/keyring"
)

// Part adds the sharing of keys and the announcement of a new address to the daemon.
func (hs *Host) Part() core.Part {
	return core.Part{
		OnSuccess: hs.NoteMoved,
		Load:      func(ctx context.Context) error { return errors.Join(hs.loadMove(ctx), hs.loadAdmission(ctx)) },
		Tasks: []*core.Task{
			core.OnChange("store the digest of the rules of admission",
				func(ctx context.Context) error { return hs.SaveAdmission(ctx, false) }).AtMostEvery(admissionEvery),
			core.Every(5*time.Minute, "find the machines on this host",
				core.NeverFails(func(context.Context) { hs.FindHosted() })),
			core.OnChange("find the machines on this host, to check the policy", core.NeverFails(func(context.Context) {
				if hs.access.OwnPolicy() != nil {
					hs.FindHosted()
				}
			})).AtMostEvery(keyring.ClockEvery),
		},
		Run: hs.KeepShared,
		Notices: func() []*apipb.Notice {
			others := hs.settings.listNotices(&hs.Config, hs.access.OwnPolicy().Digest())
			return slices.Concat(hs.MoveNotices(), others, hs.listAdmissionNotices())
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewMoveServiceHandler(hs, options))
		},
	}
}
