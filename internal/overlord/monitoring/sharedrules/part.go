package sharedrules

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the rules of groups to the daemon.
func (k *Keeper) Part() core.Part {
	return k.sender.AddTo(core.Part{
		Load:       k.Load,
		Notices:    k.Notices,
		SignedWork: k.listSignedWork,
		FromParent: []session.Route{core.AnswerParent(session.MethodRules, k.answerParent)},
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			mux.Handle(apipbconnect.NewRuleServiceHandler(k, options))
		},
	})
}
