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
	version, changed := a.findVersion()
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

// findVersion returns 0 while an answer can change without a write or a new session. No other process repeats a version.
func (a *API) findVersion() (version uint64, changed <-chan struct{}) {
	version, changed = a.Tasks.FindLastChange()
	isInTree := a.Parent != nil || len(a.Fleet.Subs()) > 0
	isUnsure := !a.IsSettled.Load() || a.Storage.Problem() != ""
	mayChangeUnseen := isInTree || isUnsure || a.Jobs.HasOpenWork()
	if version == 0 || mayChangeUnseen {
		return 0, nil
	}
	return uint64(a.Started.UnixNano()) + version, changed
}
