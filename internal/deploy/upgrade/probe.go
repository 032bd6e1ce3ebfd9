package upgrade

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/session"
)

const (
	probeEvery = 2 * time.Second
	probeTime  = 5 * time.Second  // for one handshake
	logEvery   = 10 * time.Minute // while no overlord answers
	dialTime   = time.Minute      // an overlord dials at least every 30 s
)

// count returns errNoSession when overlords were active for TrialTime. It counts only the time between two
// successful probes. If overlords can dial the machine, it returns errNoProbe after as much time without one.
func (w *watchdog) count(ctx context.Context) error {
	var uncounted, logAt time.Duration
	last, wasActive := time.Now(), false
	for {
		if err := await.Sleep(ctx, probeEvery); err != nil {
			return err
		}
		active, now := w.overlordIsActive(ctx), time.Now()
		if active && wasActive {
			w.plan.Counted += now.Sub(last)
			w.keep()
		} else {
			uncounted += now.Sub(last)
		}
		last, wasActive = now, active
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case w.plan.Counted >= TrialTime:
			return errNoSession
		case !active && uncounted >= TrialTime && w.plan.Settings.Listen != "":
			return errNoProbe
		case !active && uncounted >= logAt:
			w.log.Info("upgrade: waiting for an overlord to respond before testing the new program", "waited",
				uncounted.Round(time.Second).String())
			logAt = uncounted + logEvery
		}
	}
}

func (w *watchdog) overlordIsActive(ctx context.Context) bool {
	trust, err := loadTrust(w.plan.Settings.State)
	if err != nil {
		return true // the new program has damaged the state, so its time must run out
	}
	s := w.plan.Settings
	return slices.ContainsFunc(s.Overlords, func(addr string) bool { return isActive(ctx, s.Proxy, addr, trust) })
}

func loadTrust(state string) (*pki.Trust, error) {
	b, err := os.ReadFile(filepath.Join(state, "root.crt"))
	if err != nil {
		return nil, err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("read root.crt: %w", err)
	}
	return pki.NewTrust(certs[0])
}

// isActive reports whether an overlord of the fleet answers at addr, and is no standby host.
func isActive(ctx context.Context, proxy dial.Proxy, addr string, trust *pki.Trust) bool {
	ctx, stop := context.WithTimeout(ctx, probeTime)
	defer stop()
	conn, err := dial.Dialer{Proxy: proxy}.TLS(ctx, addr, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{session.ALPNStandby, "http/1.1"},
		InsecureSkipVerify: true, //nolint:gosec // VerifyConnection checks the chain and the role
		VerifyConnection:   trust.VerifyOverlord(""),
	})
	if err != nil {
		return false
	}
	defer conn.Close()
	return conn.ConnectionState().NegotiatedProtocol != session.ALPNStandby
}

// awaitDial listens in the agent's place, and reports whether somebody connects within dialTime.
func awaitDial(ctx context.Context, addr string) bool {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return true // the new program cannot listen either
	}
	ctx, stop := context.WithTimeout(ctx, dialTime)
	defer stop()
	defer ln.Close()
	context.AfterFunc(ctx, func() { ln.Close() })
	conn, err := ln.Accept()
	if err == nil {
		conn.Close()
	}
	return err == nil
}
