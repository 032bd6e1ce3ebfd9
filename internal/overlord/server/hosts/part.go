package hosts

import (
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
)

// Part adds the sharing of keys and the announcement of a new address to the daemon.
func (hs *Host) Part() core.Part {
	return core.Part{
		OnSuccess: hs.NoteMoved,
		Load:      hs.loadMove,
		Tasks:     []core.Task{core.Every(5*time.Second, "follow a move", hs.excuseOldAgents)},
		Run:       hs.KeepShared,
		Notices:   func() []*apipb.Notice { return append(hs.MoveNotices(), hs.settings.listNotices(&hs.Config)...) },
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewMoveServiceHandler(hs, options))
		},
	}
}
