package host

import (
	"context"
	"log/slog"
	"os"
	"sync"

	"dominion/internal/sys/reload"
)

// watchReloads is reload.WatchHangups, and adds the requests of dominion reload.
func watchReloads(ctx context.Context, log *slog.Logger) (signals <-chan os.Signal, stop func()) {
	hangups, stopHangups := reload.WatchHangups()
	ln, err := reload.Listen()
	if err != nil {
		log.Warn("cannot listen for reload requests, so the reload command cannot report whether a reload succeeded",
			"error", err)
		return hangups, stopHangups
	}
	ctx, cancel := context.WithCancel(ctx)
	var server sync.WaitGroup
	server.Go(func() { reload.Serve(ctx, ln, hangups) })
	return hangups, func() { cancel(); server.Wait(); stopHangups() }
}
