package routes

import (
	"dominion/call"
	"dominion/internal/wire/session"
)

// This file has what the hold after a restore changes for the map.

// checkDirectoryIsStored refuses a change of the directory during a hold, when it is not stored.
func (rt *Router) checkDirectoryIsStored() error {
	if rt.Storage.Held() {
		return call.Errorf(call.Unavailable, "this overlord was restored from a backup; first run: dominion recover")
	}
	return nil
}

// limitMapInHold lets the parent's operators read nothing during a hold that the map does not have.
func (rt *Router) limitMapInHold(in session.MapArgs) session.MapArgs {
	in.Details = in.Details && !rt.Storage.Held()
	return in
}
