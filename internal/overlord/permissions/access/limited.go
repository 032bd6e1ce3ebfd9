package access

import (
	"net/http"

	"dominion/internal/overlord/shared/caller"
	"dominion/internal/overlord/shared/serving"
)

// limitRoutes refuses and audits the requests that Caller.MayUse forbids.
func (ac *Control) limitRoutes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := caller.From(r.Context())
		if err := c.MayUse(r.URL.Path); err != nil {
			ac.AuditDenied(r.Context(), c, "request", r.URL.Path, err.Error())
			serving.RefuseRequest(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}
