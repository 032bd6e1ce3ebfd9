package guarded

import (
	"context"
	_ "embed"
	"fmt"
	"path"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/process"
)

const (
	reconnectTime  = time.Minute
	reconnectPause = time.Second
	// effectTime is what an action gets to take effect: networkd works in the background, and Go's resolver keeps its
	// files for 5 s. It is a part of reconnectTime.
	effectTime = 10 * time.Second

	// Together these stay below callargs.GuardRegainTime.
	oldFilesTime   = 15 * time.Second // oldFilesTime is what the old files get to bring the connection back.
	networkTime    = 10 * time.Second // networkTime limits networkScript.
	oldNetworkTime = 30 * time.Second
)

//go:embed network.sh
var networkScript string

// runNetworkScript only tries. Its parts fail on many machines, and the next connection shows what it has achieved.
func (c *Change) runNetworkScript(ctx context.Context, verb string) {
	ctx, stop := context.WithTimeout(ctx, networkTime)
	defer stop()
	dir := path.Join(c.record.folder.Name(), folderNew)
	_, _ = process.System.Run(ctx, process.Tool(c.env, "/bin/sh", "-c", networkScript, "network.sh", verb, dir))
}

// regainConnection ends an undo. The old files may not be enough: ifup skips an interface that it has configured
// halfway.
func (c *Change) regainConnection(ctx context.Context) error {
	if c.awaitConnection(ctx, 0, oldFilesTime) == nil {
		return nil
	}
	c.runNetworkScript(ctx, "restore")
	return c.awaitConnection(ctx, 0, oldNetworkTime)
}

// awaitConnection begins after a delay, and repeats the attempt, since an address or a route may need some seconds.
func (c *Change) awaitConnection(whole context.Context, delay, limit time.Duration) error {
	ctx, stop := context.WithTimeout(whole, limit)
	defer stop()
	if await.Sleep(whole, delay) != nil {
		return context.Cause(whole)
	}

	var last error
	for {
		err := c.reconnect(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if await.Sleep(ctx, reconnectPause) != nil {
			break
		}
	}
	if whole.Err() != nil {
		return context.Cause(whole)
	}
	return fmt.Errorf("must_reconnect: no new connection with an overlord opened within %.0f s: %s",
		limit.Seconds(), shorten(last))
}
