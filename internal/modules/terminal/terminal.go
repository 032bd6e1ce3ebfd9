// Package terminal joins an operator's stream to a program on a pseudo-terminal, and keeps recordings of
// the output.
package terminal

import (
	"cmp"
	"context"
	"maps"

	"dominion/internal/modules/command"
	"dominion/internal/modules/run"
	"dominion/internal/stream"
	"dominion/module"
)

// OpenIn is the input of open.
type OpenIn struct {
	Argv []string          `json:"argv" doc:"the program and its arguments; the user's login shell when left out" max:"8192"`
	User string            `json:"user" doc:"user to run as, by name or number; the agent's when left out" max:"256"`
	Dir  string            `json:"dir" doc:"working directory; when left out, the home for a login shell, else /" pattern:"/.*" max:"4095"`
	Env  map[string]string `json:"env" doc:"environment variables, as for command.run" max:"1024" secret:"true"`
	Term string            `json:"term" doc:"the value of TERM" default:"dumb" pattern:"[A-Za-z0-9._+-]+" max:"128"`
}

// OpenOut is the output of open.
type OpenOut struct {
	Exit   int    `json:"exit" doc:"the exit status; 128 and the signal's number for a program that was killed"`
	Signal string `json:"signal,omitempty" doc:"the signal that killed it, such as SIGHUP"`
}

type terminals struct {
	serve stream.Server
}

// Module returns the module.
func Module(serve stream.Server) module.Module {
	m := terminals{serve}
	endless := module.MethodOptions{Timeout: -1}
	return module.Module{Name: "terminal", Doc: "Interactive terminals, and their recordings.", Methods: []module.Method{
		module.Func("open", "Joins a stream to a program on a terminal; dominion shell and dominion run -t call it.", module.Change, m.open, endless),
	}}
}

func (m terminals) open(ctx context.Context, env *module.Env, in OpenIn) (out OpenOut, err error) {
	vars := map[string]string{"TERM": in.Term}
	maps.Copy(vars, in.Env)
	c, err := command.ForTerminal(ctx, env, in.Argv, command.Options{User: in.User, Dir: in.Dir, Env: vars})
	if err != nil {
		return out, err
	}
	var s session
	err = m.serve(ctx, env, stream.Target{Open: func(size stream.Size) (_ stream.Endpoint, err error) {
		size = stream.Size{Columns: cmp.Or(size.Columns, 80), Rows: cmp.Or(size.Rows, 24)}
		s.program, err = run.System.StartTerminal(c, size.Columns, size.Rows)
		return &s, err
	}})
	if s.program != nil {
		out.Exit, out.Signal = s.program.Wait()
		s.program.Release(ctx)
	}
	return out, err
}

// session is the stream.Endpoint of a terminal.
type session struct {
	program *run.Terminal
}

func (s *session) Read(p []byte) (int, error) { return s.program.Read(p) }

func (s *session) Input(p []byte) { _, _ = s.program.Write(p) } // fails only if the program has exited

// EndInput does nothing: the input of a terminal has no end.
func (s *session) EndInput() {}

func (s *session) Resize(size stream.Size) {
	s.program.Resize(size.Columns, size.Rows)
}

func (s *session) Wait() byte {
	exit, _ := s.program.Wait()
	return byte(exit)
}

func (s *session) Close() { s.program.Hangup() }
