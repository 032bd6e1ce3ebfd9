package overview

import (
	"context"
	"time"

	"dominion/api/apipb"
)

// changeWait limits AwaitChange, so that its caller notices an overlord that hangs.
const changeWait = 10 * time.Second

// AwaitChange implements FleetServiceHandler.
func (a *API) AwaitChange(ctx context.Context, req *apipb.AwaitChangeRequest) (*apipb.AwaitChangeResponse, error) {
	version, changed := a.Activity.Version()
	if a.IsBusy() {
		version = 0
	}
	if version == 0 || version != req.Version {
		return &apipb.AwaitChangeResponse{Version: version}, nil
	}

	select {
	case <-time.After(changeWait):
		return &apipb.AwaitChangeResponse{Version: version}, nil
	case <-changed:
	case <-a.Stopping:
	case <-ctx.Done():
	}
	return &apipb.AwaitChangeResponse{}, nil
}
