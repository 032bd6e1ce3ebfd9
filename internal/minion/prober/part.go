// Package prober is the part of an agent that tells an overlord which services are in trouble.
package prober

import (
	"context"
	"time"

	"dominion/internal/machine/probe"
	"dominion/internal/minion/agent"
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
	return agent.Part{Open: func(*agent.Agent) (agent.Hooks, error) {
		return agent.Hooks{Routes: []session.Route{session.Handle(session.MethodProbe, read.answerProbe)}}, nil
	}}
}

func (read Reader) answerProbe(ctx context.Context, _ *session.Session, _ []byte) (probe.Report, error) {
	if simulated, ok := ctx.Value(simulatorKey{}).(Reader); ok {
		read = simulated
	}

	ctx, stop := context.WithTimeout(ctx, readTime)
	defer stop()
	return read(ctx), nil
}
