package routes

import (
	"net/http"
	"time"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/directory"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/session"
)

// Part adds the map and the views of the whole tree to the daemon.
func (rt *Router) Part() core.Part {
	return core.Part{
		Life: directory.Hooks{directory.Arrived: rt.compareKeys, directory.Removed: rt.dropAwaited},
		Arrived: func(s *session.Session) {
			if s.Peer().Role == pki.Overlord {
				rt.surveys.ofTree.Wake()
			}
		},
		Notices: rt.Notices,
		Tasks: []*core.Task{
			rt.surveys.ofTree, rt.surveys.ofNews,
			core.OnChange("store the list of machines below sub-overlords", rt.settleDirectory),
			core.Every(time.Minute, "check the names in the tree", rt.CheckMap),
		},
		FromMachines: []session.Route{session.HandleJSON(session.MethodMoves, rt.answerMoves)},
		FromParent:   []session.Route{core.AnswerParent(session.MethodMap, rt.MapBelow)},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewMapServiceHandler(rt, options))
			mux.Handle(apipbconnect.NewTreeServiceHandler(TreeAPI{Router: rt}, options))
			mux.Handle(apipbconnect.NewInventoryServiceHandler(InventoryAPI{Router: rt}, options))
			mux.Handle(apipbconnect.NewHealthServiceHandler(HealthAPI{Router: rt}, options))
		},
	}
}

// MachinesPart adds the parent's pings of machines, and its questions about their inventories.
func (rt *Router) MachinesPart() core.Part {
	return core.Part{FromParent: []session.Route{
		core.AnswerParent(session.MethodPings, rt.PingBelow),
		core.AnswerParent(session.MethodInventories, rt.InventoriesBelow),
	}}
}
