package overlord

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"dominion/internal/overlord/shared/settings"
)

// portWait is how long a port may stay in use after this process has closed it. A child process has a copy of each
// socket between its fork and its exec.
const portWait = time.Second

func listen(cfg settings.Config) (net.Listener, error) {
	ln, err := cfg.Network.Listen("tcp", cfg.Listen)
	for began := time.Now(); errors.Is(err, syscall.EADDRINUSE) && time.Since(began) < portWait; {
		time.Sleep(portWait / 50)
		ln, err = cfg.Network.Listen("tcp", cfg.Listen)
	}
	if err != nil {
		return nil, fmt.Errorf("listen for agents and API clients: %w", err)
	}
	return ln, nil
}

func closeAll(lns ...net.Listener) {
	for _, ln := range lns {
		if ln != nil {
			ln.Close()
		}
	}
}
