package process

import "context"

// Simulator plays some programs inside the process, because a simulated clock stands still while a real one runs.
type Simulator interface {
	// Plays reports whether the simulator takes the place of a program.
	Plays(c Command) bool
	// Run is [Runner.Run] for such a program.
	Run(ctx context.Context, c Command) (*Result, error)
}

type simulatorKey struct{}

// WithSimulator returns a context in which [Runner.Run] asks s first. Only tests may call it.
func WithSimulator(ctx context.Context, s Simulator) context.Context {
	return context.WithValue(ctx, simulatorKey{}, s)
}
