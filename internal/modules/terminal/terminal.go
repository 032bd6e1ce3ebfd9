// Package terminal joins an operator's stream to a program on a pseudo-terminal, and keeps recordings of
// the output.
package terminal

import (
	"cmp"
	"context"
	"maps"

	"dominion/internal/modules/command"
	"dominion/internal/sys/process"
	"dominion/internal/wire/stream"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// OpenIn is the input of open.
type OpenIn struct {
	Argv   []string          `json:"argv" doc:"the program and its arguments; default: the user's login shell" max:"8192"`
	User   string            `json:"user" doc:"user to run as, by name or number; default: the agent's user" max:"256"`
	Dir    string            `json:"dir" doc:"working directory; the default is the user's home, or / if that cannot be entered" pattern:"/.*" max:"4095"`
	Env    map[string]string `json:"env" doc:"environment variables, as for command.run" max:"1024" secret:"true"`
	Term   string            `json:"term" doc:"the value of TERM" default:"dumb" pattern:"[A-Za-z0-9._+-]+" max:"128"`
	Record bool              `json:"record" doc:"record the output, unless the machine forbids it"`
}

// OpenOut is the output of open.
type OpenOut struct {
	Exit      int               `json:"exit" doc:"the exit status; 128 plus the signal's number if the program was killed"`
	Signal    string            `json:"signal,omitempty" doc:"the signal that killed it, such as SIGHUP"`
	Recording *stream.Recording `json:"recording,omitempty" doc:"the recording, which stays on the machine"`
}

type terminals struct {
	serve      stream.Server
	recordings *Recordings
}

// Module returns the module. With nil recordings, the machine records nothing.
func Module(serve stream.Server, recordings *Recordings) module.Module {
	m := terminals{serve, cmp.Or(recordings, &Recordings{settings: Settings{Policy: Never}})}
	endless := module.MethodOptions{Timeout: -1}
	return module.Module{Name: "terminal", Doc: "Interactive terminals, and their recordings.", Methods: []module.Method{
		module.Func("open", "Runs a program in an interactive terminal; dominion shell and dominion run -t call it.",
			module.Change, m.open, endless),
		module.Func("replay", "Sends the recording of a terminal to the caller; dominion job replay calls it.",
			module.Read, m.replay, endless),
	}}
}

func (m terminals) open(ctx context.Context, env *module.Env, in OpenIn) (out OpenOut, err error) {
	recorded, err := m.recordings.decide(in.Record)
	if err != nil {
		return out, err
	}
	vars := map[string]string{"TERM": in.Term}
	maps.Copy(vars, in.Env)
	c, err := command.ForTerminal(ctx, env, in.Argv, callargs.Options{User: in.User, Dir: in.Dir, Env: vars})
	if err != nil {
		return out, err
	}
	var s session
	open := func(size stream.Size, modes []byte) (_ stream.Endpoint, err error) {
		size = stream.Size{Columns: cmp.Or(size.Columns, 80), Rows: cmp.Or(size.Rows, 24)}
		if recorded {
			if s.recorder, err = m.recordings.create(env.Job, size, in.Term); err != nil {
				return nil, err
			}
		}
		s.program, err = process.System.StartTerminal(c, size.Columns, size.Rows, modes)
		return &s, err
	}
	err = m.serve(ctx, env, stream.Target{Recorded: recorded, Open: open})
	if s.program != nil {
		out.Exit, out.Signal = s.program.Wait()
		s.program.Release(ctx)
	}
	if s.recorder != nil {
		var failed error
		out.Recording, failed = s.recorder.finish()
		err = cmp.Or(err, failed)
	}
	return out, err
}

// session is the stream.Endpoint of a terminal.
type session struct {
	program  *process.Terminal
	recorder *recorder // nil: it is not recorded
}

// Read records the output before the operator sees it. So a recording that fails ends the terminal.
func (s *session) Read(p []byte) (int, error) {
	n, err := s.program.Read(p)
	if s.recorder != nil && n > 0 {
		if err := s.recorder.output(p[:n]); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (s *session) Input(p []byte) { _, _ = s.program.Write(p) } // fails only if the program has exited

// EndInput does nothing: the input of a terminal has no end.
func (s *session) EndInput() {}

func (s *session) Resize(size stream.Size) {
	if s.recorder != nil {
		s.recorder.resize(size)
	}
	s.program.Resize(size.Columns, size.Rows)
}

func (s *session) Wait() byte {
	exit, _ := s.program.Wait()
	return byte(exit)
}

func (s *session) Close() { s.program.Hangup() }
