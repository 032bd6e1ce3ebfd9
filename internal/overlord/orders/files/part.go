package files

import (
	"context"

	"dominion/internal/overlord/shared/core"
	"dominion/internal/wire/session"
)

// Part adds the distribution of files to the daemon.
func (sv *Service) Part() core.Part {
	return core.Part{
		Load:         func(context.Context) error { return sv.Open() },
		FromMachines: []session.Route{session.HandleOnReader(session.MethodBlob, sv.ServeBlob)},
	}
}
