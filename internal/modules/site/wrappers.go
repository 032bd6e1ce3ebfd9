package site

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"os"
	"sync"

	"dominion/call"
	"dominion/module"
)

// maxWrapperCall limits the line with which a wrapper asks for a call, in bytes.
const maxWrapperCall = 4 << 20

// FuncCaller runs a built-in method of Func, such as command.run, with a list in JSON. It answers {"value": VALUE}.
type FuncCaller func(ctx context.Context, env *module.Env, method, args string) ([]byte, error)

// runHost is run for the Python host. Meanwhile it answers the host's wrappers of Func's built-in modules.
//
// Only the host has the key. It runs as the agent's user, so it could do by itself all that it asks for. These calls
// are part of the one that the policy has allowed, and get no live output, which would show more than its result.
func (s *Set) runHost(ctx context.Context, env *module.Env, p program) ([]byte, error) {
	requests, hostWrites, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer hostWrites.Close()
	hostReads, answers, err := os.Pipe()
	if err != nil {
		requests.Close()
		return nil, err
	}
	defer hostReads.Close()

	serving, stop := context.WithCancel(ctx)
	hangUp := func() {
		stop()
		requests.Close()
		answers.Close()
	}
	quiet := &module.Env{Machine: env.Machine, Job: env.Job, Operator: env.Operator, Version: env.Version, Log: env.Log}
	var server sync.WaitGroup
	server.Go(func() {
		defer hangUp()
		s.serveWrappers(serving, quiet, requests, answers)
	})
	defer server.Wait()
	defer hangUp()

	p.files = []*os.File{hostWrites, hostReads}
	return s.run(ctx, p)
}

// serveWrappers answers one call after the other, until a pipe is closed or a line is invalid.
func (s *Set) serveWrappers(ctx context.Context, env *module.Env, requests io.Reader, answers io.Writer) {
	lines := bufio.NewScanner(requests)
	lines.Buffer(nil, maxWrapperCall)
	for lines.Scan() {
		var request struct {
			Key    string          `json:"key"`
			Method string          `json:"method"`
			Args   json.RawMessage `json:"args"`
		}
		if json.Unmarshal(lines.Bytes(), &request) != nil || request.Key != s.wrapperKey {
			return
		}

		value, err := s.callFunc(ctx, env, request.Method, string(request.Args))
		var answer any = json.RawMessage(value)
		if err != nil {
			answer = map[string]string{"error": call.DetailOf(err)}
		}
		if json.NewEncoder(answers).Encode(answer) != nil {
			return
		}
	}
}
