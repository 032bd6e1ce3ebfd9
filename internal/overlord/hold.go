package overlord

import (
	"net/http"
	"time"

	"dominion/call"
	"dominion/internal/overlord/shared/serving"
)

// This file has what the hold after a restore changes outside the parts. listParts has the rest.

// updateSettled sets Core.IsSettled.
func (o *Overlord) updateSettled() {
	isReady := !o.Storage.Held() && !o.awaitsMachines()
	o.IsSettled.Store(o.settling.isOver(isReady, time.Now()))
}

// checkNotRestarting refuses a session if a hold has begun beside open jobs, which would send it their calls.
func (o *Overlord) checkNotRestarting() error {
	if !o.recovery.MustRestart() {
		return nil
	}
	return o.Storage.CheckNotHeld()
}

// refuseNewcomerInHold answers an enrolment or a joining host, if tokens and rules of approval are those of a backup.
func (o *Overlord) refuseNewcomerInHold(w http.ResponseWriter, r *http.Request, joins bool) (isRefused bool) {
	held := o.Storage.CheckNotHeld()
	switch {
	case held == nil:
		return false
	case joins: // A new host takes Forbidden as final.
		http.Error(w, call.DetailOf(held), http.StatusConflict)
	default:
		serving.RefuseRequest(w, r, held)
	}
	return true
}
