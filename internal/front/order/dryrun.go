package order

import (
	"context"
	"encoding/json"
	"time"

	"dominion/call"
	"dominion/client"
	"dominion/internal/work/callargs"
	"dominion/module"
	"dominion/rollout"
)

// dryRunField is the argument that tells a method to change nothing.
const dryRunField = "dry_run"

// HasDryRun reports whether a method can show what it would change.
func HasDryRun(s module.Schema) bool {
	f, ok := s.Field(dryRunField)
	return ok && f.Type == "bool"
}

// withDryRun sets dryRunField in a JSON object of arguments.
func withDryRun(args []byte) ([]byte, error) {
	m := map[string]json.RawMessage{}
	if err := json.Unmarshal(args, &m); err != nil {
		return nil, call.Errorf(call.Invalid, "the arguments are not a JSON object: %v", err)
	}
	m[dryRunField] = json.RawMessage("true")
	return callargs.Encode(m)
}

// asksDryRun reports whether the arguments of a call set dryRunField.
func asksDryRun(args []byte) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(args, &fields) == nil && string(fields[dryRunField]) == "true"
}

// SendTrial orders a dry run that precedes a resolved request. args must ask for that. It goes to all machines at once,
// and waits for nobody. It is private, since other operators could read a diff that nobody has asked for.
func (s *Sender) SendTrial(ctx context.Context, r Request, args any) (*client.Job, error) {
	opt := r.Options
	opt.At, opt.Wait, opt.Rollout = time.Time{}, 0, rollout.Rules{}
	opt.Private, opt.Approval, opt.Confirm = true, client.AskNobody, s.confirmer(true)
	c, err := s.Conn.Target(r.Target, opt)
	if err != nil {
		return nil, err
	}
	return c.Call(ctx, r.Method, args)
}
