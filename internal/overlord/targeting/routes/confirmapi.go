package routes

import (
	"context"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/trust/policy"
)

// ConfirmName implements MapServiceHandler.
func (rt *Router) ConfirmName(ctx context.Context, r *apipb.ConfirmNameRequest) (*apipb.ConfirmNameResponse, error) {
	c, err := rt.access.Admit(ctx, policy.MapConfirm, "map")
	if err != nil {
		return nil, err
	}
	name, err := input.Name(r.Name)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	site, err := input.Name(r.Site)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "site: %v", err)
	}
	if err := rt.checkDirectoryIsStored(); err != nil {
		return nil, err
	}

	// The news of an enrolment may still be on its way.
	if _, err := rt.surveyTree(ctx, surveyOptions{wait: summaryWait, total: summaryTotal}); err != nil {
		return nil, err
	}
	d := rt.Directory.ReadClaims(rt.Directory.Now())
	m, err := d.FindConfirmable(name, site)
	if err != nil {
		return nil, err
	}

	needsChange := d.NeedsConfirmation(m)
	if needsChange {
		record := &auditpb.Record{Actor: c.Actor(), Action: "map.confirm", Subject: name, Detail: "below " + m.Via}
		if err := rt.Storage.Record(ctx, record); err != nil {
			return nil, err
		}
		if err := rt.Directory.Confirm(name, site); err != nil {
			return nil, err
		}
		rt.noteGaps()
	}
	if err := rt.settleDirectory(ctx); err != nil {
		return nil, call.Errorf(call.Failed, "%s is confirmed, but that may not be stored yet: %v", name, err)
	}
	return &apipb.ConfirmNameResponse{Changed: needsChange}, nil
}
