package confddata

import (
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/wire/session"
)

// Part adds the cluster data to the daemon.
func (k *Keeper) Part() core.Part {
	return core.Part{
		Life:         directory.Hooks{directory.Arrived: k.followMembers, directory.Left: k.followMembers},
		Load:         k.Load,
		Run:          k.Run,
		Arrived:      k.Arrived,
		FromMachines: []session.Route{session.HandleOnReader(session.MethodClusterData, k.ServeData)},
		Tasks: []*core.Task{
			core.Every(10*time.Minute, "announce the cluster data again",
				core.NeverFails(func(context.Context) { k.AnnounceAgain() })),
		},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewClusterServiceHandler(k, options))
		},
	}
}

func (k *Keeper) followMembers(context.Context, directory.Change) error {
	k.InventoryChanged()
	return nil
}
