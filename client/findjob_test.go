package client

import (
	"context"
	"slices"
	"testing"
	"time"

	"dominion/api/apipb"
	"dominion/api/apipb/apipbconnect"
	"dominion/call"
)

// jobPages lists jobs page by page. A real overlord would need a thousand orders for a second page.
type jobPages struct {
	apipbconnect.FleetServiceClient
	jobs []*apipb.Job
}

func (p jobPages) Jobs(_ context.Context, r *apipb.JobsRequest) (*apipb.JobsResponse, error) {
	at := func(id string) int { return slices.IndexFunc(p.jobs, func(j *apipb.Job) bool { return j.Job == id }) }
	page := p.jobs[at(r.Before)+1:]
	if page = page[:min(len(page), int(r.Limit))]; r.Job != "" {
		page = p.jobs[at(r.Job):][:1]
	}
	return &apipb.JobsResponse{Jobs: page}, nil
}

// noRequests is an overlord without requests for approval.
type noRequests struct {
	apipbconnect.RosterServiceClient
}

func (noRequests) ListRequests(context.Context, *apipb.ListRequestsRequest) (*apipb.ListRequestsResponse, error) {
	return &apipb.ListRequestsResponse{}, nil
}

func TestShortIDFindsOldJob(t *testing.T) {
	var pages jobPages
	for range 2 * recentJobs {
		pages.jobs = append(pages.jobs, &apipb.Job{Job: call.NewJobID(time.Now()).String()})
	}
	c, oldest := &Conn{Fleet: pages, Rosters: noRequests{}}, pages.jobs[len(pages.jobs)-1].Job
	if info, err := c.FindJob(t.Context(), oldest[20:]); err != nil || info.ID.String() != oldest {
		t.Errorf("FindJob(%s) = %s, %v; want %s", oldest[20:], info.ID, err, oldest)
	}
	if _, err := c.FindJob(t.Context(), "ffffffff-ffff"); call.CodeOf(err) != call.NotFound {
		t.Errorf("FindJob of no job = %v; want not found", err)
	}
}
