package overlord

import (
	"net/http"
	"strings"

	"dominion/call"
	"dominion/internal/modules/command"
	"dominion/internal/modules/copy"
	"dominion/internal/policy"
)

// limited reports whether the caller's key is limited to one method.
func (c caller) limited() bool {
	_, limited := policy.Limit(c.Name)
	return limited
}

// mayUse keeps a limited operator to the routes that orders need. He sees only his own jobs.
func (c caller) mayUse(path string) error {
	method, limited := policy.Limit(c.Name)
	if !limited {
		return nil
	}
	switch strings.TrimPrefix(path, "/dominion.v1.") {
	case "FleetService/Status", "FleetService/Resolve", "FleetService/Modules", "FleetService/Call", "FleetService/RollOut", "FleetService/Steer",
		"FleetService/Watch", "FleetService/Jobs", "FleetService/Cancel", "HistoryService/LateResults", "AdminService/RenewOperator":
		return nil
	}
	if strings.HasPrefix(path, pathFiles) && (method == copy.MethodPut || method == command.MethodScript) {
		return nil
	}
	return call.Errorf(call.Denied, "operator %q may only call %s", c.Name, method)
}

// limit refuses, and records, what mayUse forbids.
func (o *Overlord) limit(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := callerFrom(r.Context())
		if err := c.mayUse(r.URL.Path); err != nil {
			o.auditDenied(r.Context(), c, "request", r.URL.Path, err.Error())
			refuseRequest(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}
