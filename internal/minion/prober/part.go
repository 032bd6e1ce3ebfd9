// Package prober is the part of an agent that tells an overlord whether the machine is in trouble.
package prober

import (
	"context"
	"time"

	"dominion/call"
	"dominion/internal/machine/probe"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/identity"
	"dominion/internal/wire/session"
)

// readTime limits the wait for systemd, so that the overlord still learns why it has failed.
const readTime = 5 * time.Second

// A Reader reads the state of the machine's services.
type Reader func(context.Context) probe.Report

type simulatorKey struct{}

// WithSimulator returns a context in which an agent uses read, and not systemd. Only tests may call it.
func WithSimulator(ctx context.Context, read Reader) context.Context {
	return context.WithValue(ctx, simulatorKey{}, read)
}

// Part declares the part.
func Part(read Reader) agent.Part {
	return agent.Part{Open: func(a *agent.Agent) (agent.Hooks, error) {
		p := prober{read: read, keeper: agent.Find[identity.Keeper](a)}
		return agent.Hooks{Routes: []session.Route{session.Handle(session.MethodProbe, p.answerProbe)}}, nil
	}}
}

type prober struct {
	read   Reader
	keeper *identity.Keeper
}

func (p prober) answerProbe(ctx context.Context, s *session.Session, _ []byte) (probe.Report, error) {
	read := p.read
	if simulated, ok := ctx.Value(simulatorKey{}).(Reader); ok {
		read = simulated
	}

	ctx, stop := context.WithTimeout(ctx, readTime)
	defer stop()
	connected := make(chan error, 1)
	go func() { connected <- p.keeper.CheckConnection(ctx, s) }()

	report := read(ctx)
	if err := <-connected; err != nil {
		report.Blocked = call.DetailOf(err)
	}
	return report, nil
}
