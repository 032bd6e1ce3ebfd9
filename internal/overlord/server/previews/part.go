// Package previews serves dominion.v1.PreviewService. The part that owns a setting answers its previews, with the
// checks of the real change.
package previews

import (
	"net/http"

	"connectrpc.com/connect"

	"dominion/api/apipb/apipbconnect"
	"dominion/internal/overlord/lifecycle/labels"
	"dominion/internal/overlord/monitoring/alerts"
	"dominion/internal/overlord/monitoring/sharedrules"
	"dominion/internal/overlord/orders/jobs"
	"dominion/internal/overlord/orders/scheduler"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/server/policyapi"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/targeting/targets"
)

// API joins the previews of all settings.
type API struct {
	targets.GroupPreview
	labels.LabelPreview
	sharedrules.RulePreview
	scheduler.SchedulePreview
	jobs.StagePreview
	*alerts.DestinationPreview
	*policyapi.PolicyPreview
}

// New returns an API.
func New(
	tr *targets.Resolver, ms *labels.Service, rk *sharedrules.Keeper,
	sk *scheduler.Keeper, as *alerts.Service, ra policyapi.API, jm *jobs.Manager,
) API {
	return API{
		GroupPreview:       targets.GroupPreview{Resolver: tr},
		LabelPreview:       labels.LabelPreview{Service: ms},
		RulePreview:        sharedrules.RulePreview{Keeper: rk},
		SchedulePreview:    scheduler.SchedulePreview{Keeper: sk},
		StagePreview:       jobs.StagePreview{Jobs: jm},
		DestinationPreview: alerts.NewDestinationPreview(as),
		PolicyPreview:      policyapi.NewPolicyPreview(ra),
	}
}

// Part adds the previews to the daemon.
func (a API) Part() core.Part {
	return core.Part{
		Mount: func(mux *http.ServeMux, options connect.HandlerOption) {
			unrecorded := connect.WithInterceptors(connect.UnaryInterceptorFunc(access.MarkAsPreview))
			mux.Handle(apipbconnect.NewPreviewServiceHandler(a, options, unrecorded))
		},
	}
}
