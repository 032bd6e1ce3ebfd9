package assistant

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/text/phrase"
	"dominion/internal/text/plainjson"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/roster"
	"dominion/internal/work/mistake"
	"dominion/internal/work/steps"
	"dominion/module"
	"dominion/rollout"
	"dominion/target"
)

const proposeHelp = `Asks people to approve an order: one method, or a list of steps that each machine runs in turn. Nothing
runs until a person has approved exactly these machines and arguments; then the order starts by itself. This tool
returns at once. Give the user its approve command, and get the outcome with the "job" tool. Use stages for more than a
few machines. Repeating a proposal returns the pending request. You cannot withdraw one; a person can reject it.`

type proposeArguments struct {
	Selection
	Reason  string         `json:"reason" jsonschema:"why the change is needed, for the approver; at most 256 bytes"`
	Method  string         `json:"method,omitempty" jsonschema:"a method whose tool is propose, such as package.upgrade"`
	Args    map[string]any `json:"args,omitempty" jsonschema:"the method's arguments"`
	Steps   []step         `json:"steps,omitempty" jsonschema:"in place of method and args; a failed step stops the list"`
	Stages  stages         `json:"stages,omitzero" jsonschema:"run on a few machines first; default: all at once"`
	Timeout string         `json:"timeout,omitempty" jsonschema:"how long the order may run on each machine, such as 10m; default: the method's timeout"`
}

// step lacks the keys script and copy of a steps file, because they would read the files of this computer.
type step struct {
	Call    string         `json:"call" jsonschema:"a method; for a command, command.run or command.shell"`
	With    map[string]any `json:"with,omitempty" jsonschema:"the method's arguments"`
	ID      string         `json:"id,omitempty" jsonschema:"a name for the conditions of later steps"`
	If      string         `json:"if,omitempty" jsonschema:"a CEL condition such as steps.ID.changed; if it is false, the step is skipped"`
	Until   string         `json:"until,omitempty" jsonschema:"a CEL condition on result; if it is false, the step fails"`
	Retry   string         `json:"retry,omitempty" jsonschema:"how long a failing read-only step is repeated, such as 2m"`
	Timeout string         `json:"timeout,omitempty" jsonschema:"the step's timeout; default: the method's"`
	Always  bool           `json:"always,omitempty" jsonschema:"run it even after a failure, as cleanup"`
	MayFail bool           `json:"may_fail,omitempty" jsonschema:"continue even if it fails"`
}

type stages struct {
	Canary      string `json:"canary,omitempty" jsonschema:"how many machines are done after each stage, such as 1,10%,100%"`
	Batch       string `json:"batch,omitempty" jsonschema:"the size of each further stage, such as 5 or 10%"`
	MaxFailures string `json:"max_failures,omitempty" jsonschema:"stop after more failures than this, such as 2 or 5%; default: 0"`
	Pause       string `json:"pause,omitempty" jsonschema:"the time between two stages, such as 5m"`
	HealthyFor  string `json:"healthy_for,omitempty" jsonschema:"check the machines so long after a stage, such as 1m"`
	OnePer      string `json:"one_per,omitempty" jsonschema:"never take down two machines with the same value of a key, such as labels.pair"`
	NotAfter    string `json:"not_after,omitempty" jsonschema:"begin no stage after a time, such as 2027-01-05T04:00:00Z"`
}

type proposeAnswer struct {
	requestRow
	IsNew    bool      `json:"new"` // IsNew is false if an equal request was waiting.
	Machines nameList  `json:"targeted"`
	LeftOut  *nameList `json:"left_out,omitempty"` // The notes say why.
	Stages   string    `json:"stages,omitempty"`
	Notes    []string  `json:"notes,omitempty"`
	Next     string    `json:"next"`
}

func (s *Server) propose(ctx context.Context, c *session, in proposeArguments) (any, error) {
	if !c.access.hasRoster {
		return nil, advise(call.Errorf(call.Denied, "%s is not in a roster, so nobody could approve its orders, and "+
			"it can "+
			"only read; see: dominion mcp setup %[1]s", c.access.Operator), tellPerson)
	}

	o, err := c.prepareProposal(ctx, in)
	if err == nil {
		err = mistake.Refuse(ctx)
	}
	if err != nil {
		return nil, err
	}

	if err := c.noteOffline(ctx, in.Target, o.names); err != nil {
		return nil, err
	}

	select {
	case s.proposing <- struct{}{}:
		defer func() { <-s.proposing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	request, isWaiting, err := c.findEqualRequest(ctx, o)
	if err == nil && !isWaiting {
		request, err = c.fileRequest(ctx, o)
	}
	if err != nil {
		return nil, err
	}

	if isWaiting {
		c.Tell("an identical request is already pending; its original reason is kept")
	}
	answer := &proposeAnswer{
		requestRow: buildRequestRow(request), IsNew: !isWaiting, Machines: foldNames(o.names), Notes: c.listNotes(),
		Stages: o.request.Options.Rollout.String(), Next: adviseOnRequest(request), LeftOut: o.leftOut,
	}
	return answer, nil
}

// noteOffline tells of machines that would fail the order, and so stop its stages.
func (c *session) noteOffline(ctx context.Context, expr string, names []string) error {
	machines, err := c.describeMachines(ctx, machinesArguments{Selection: Selection{Target: expr}}, names)
	var offline []string
	for i := range machines {
		if !machines[i].Connected {
			offline = append(offline, machines[i].Name)
		}
	}

	if offline != nil {
		c.Tell("offline now: %s; a machine that is offline when the order starts counts as a failure, which stops "+
			"stages; tell the user, or propose it again without these machines", phrase.FoldedNames(offline))
	}
	return err
}

func (c *session) prepareProposal(ctx context.Context, in proposeArguments) (*preparedOrder, error) {
	options := client.Options{Comment: in.Reason, Approval: client.LeaveRequest}
	var badStages, badTimeout error
	options.Rollout, badStages = in.Stages.parse()
	options.Timeout, badTimeout = parseDuration("timeout", in.Timeout)
	switch {
	case badStages != nil || badTimeout != nil:
		return nil, cmp.Or(badStages, badTimeout)
	case len(in.Reason) > call.MaxComment:
		return nil, call.Errorf(call.Invalid, "\"reason\" is too long: %d bytes (the limit is %d)",
			len(in.Reason), call.MaxComment)
	case (in.Method == "") == (len(in.Steps) == 0) || in.Method == "" && len(in.Args) > 0:
		return nil, call.Errorf(call.Invalid, "specify either \"method\" with its \"args\", or \"steps\"")
	case in.Method != "":
		schema, err := c.findProposable(in.Method)
		if err != nil {
			return nil, err
		}
		usual, _ := time.ParseDuration(schema.Timeout) // Zero leaves the timeout to the client.
		options.Timeout = cmp.Or(options.Timeout, usual)
		return c.prepareCall(ctx, in.Selection, in.Method, in.Args, options)
	}

	args, usual, err := c.encodeSteps(ctx, in.Steps)
	if err != nil {
		return nil, err
	}
	options.Timeout = cmp.Or(options.Timeout, usual)
	return c.prepareOrder(ctx, in.Selection, steps.Method, args, options)
}

func (c *session) findProposable(method string) (module.Schema, error) {
	schema, err := c.findMethod(method)
	if err != nil || isFitForTools(method) {
		return schema, err
	}
	return schema, advise(call.Errorf(call.Denied, "%s needs a terminal or local files, so no tool offers it", method),
		"Propose command.run for a command, file.write or file.read for a file, and steps for several calls.")
}

func (s stages) parse() (rules rollout.Rules, _ error) {
	var badCanary, badBatch, badFailures, badPause, badHealth, badLimit error
	if s.Canary != "" {
		rules.Canary, badCanary = rollout.ParseStages(s.Canary)
	}
	if s.Batch != "" {
		rules.Batch, badBatch = rollout.ParseBatch(s.Batch)
	}
	if s.MaxFailures != "" {
		rules.MaxFailures, badFailures = rollout.ParseFailures(s.MaxFailures)
	}
	if s.NotAfter != "" {
		rules.NotAfter, badLimit = rollout.ParseNotAfter(s.NotAfter)
	}
	rules.OnePer = s.OnePer
	rules.Pause, badPause = parseDuration("pause", s.Pause)
	rules.HealthyFor, badHealth = parseDuration("healthy_for", s.HealthyFor)

	if err := cmp.Or(badCanary, badBatch, badFailures, badPause, badHealth, badLimit); err != nil || s == (stages{}) {
		return rules, err
	}
	return rules, rules.Check()
}

// encodeSteps returns the arguments and the timeout of a list. It has the steps read as a file, with one step on each
// line, so that a line's number is that of its step.
func (c *session) encodeSteps(ctx context.Context, list []step) ([]byte, time.Duration, error) {
	var file bytes.Buffer
	for _, s := range list {
		if _, err := c.findProposable(s.Call); err != nil {
			return nil, 0, err
		}
		line, _ := plainjson.Marshal(s) // It has come from JSON.
		file.WriteString("- " + escapeForYAML(string(line)) + "\n")
	}

	versions := make(map[string][]module.Schema)
	for _, m := range c.access.methods {
		versions[m.Name], _ = c.conn.Versions(ctx, m.Name) // The connection has all schemas already.
	}
	parsed, err := steps.ReadFile("step", &file, steps.MethodsIn(versions))
	if err != nil {
		return nil, 0, advise(err, "Correct that step; the \"methods\" tool shows a method's arguments.")
	}
	mistake.Report(ctx, parsed.Mistakes...)
	return parsed.Encode(), parsed.Timeout, nil
}

// escapeForYAML protects the characters in JSON's strings that YAML would refuse, or would read as line breaks.
func escapeForYAML(text string) string {
	var out bytes.Buffer
	for _, r := range text {
		if unicode.IsPrint(r) {
			out.WriteRune(r)
		} else {
			fmt.Fprintf(&out, `\U%08X`, r)
		}
	}
	return out.String()
}

// fileRequest signs an order, and leaves it for the approvers.
func (c *session) fileRequest(ctx context.Context, o *preparedOrder) (client.Request, error) {
	c.conn.OnNotice(func(string) {}) // The answer says what the notices would: who approves, and how.
	o.request.Options.Narrow, o.request.Options.Among = true, o.names
	out, err := c.newSender().Send(consent.DemandApproval(ctx), o.request)
	if waiting, ok := errors.AsType[*client.WaitingError](err); ok {
		return waiting.Request, nil
	}
	if call.CodeOf(err) == call.Denied && c.access.findUse(o.request.Method) == "read" {
		err = advise(err, "Use the \"read\" tool for this method. If that refuses the call too, tell the user.")
	}
	if call.CodeOf(err) == call.TooMany {
		err = advise(err, "If too many requests are pending, ask the user to approve or reject some; the \"job\" "+
			"tool lists them.")
	}
	if err != nil {
		return client.Request{}, err
	}

	// The overlord has called the request approved at once. Machines count the signatures all the same.
	defer out.Job.Close()
	return client.Request{Job: out.Job.ID.String(), State: roster.Started}, nil
}

// findEqualRequest looks for an open request for the same work. Its reason may differ.
func (c *session) findEqualRequest(ctx context.Context, o *preparedOrder) (client.Request, bool, error) {
	all, err := c.conn.Requests(ctx)
	if err != nil {
		return client.Request{}, false, err
	}

	for _, r := range all {
		if r.Author != c.access.Operator || r.Kind != roster.Order || r.State != roster.Waiting && r.State != roster.Approved {
			continue
		}
		resp, err := c.conn.Rosters.ListRequests(ctx, &apipb.ListRequestsRequest{Id: r.ID, Whole: true})
		if err != nil {
			return client.Request{}, false, err
		}
		if slices.ContainsFunc(resp.GetRequests(), o.isAskedBy) {
			return r, true, nil
		}
	}
	return client.Request{}, false, nil
}

func (o *preparedOrder) isAskedBy(m *apipb.ApprovalRequest) bool {
	evidence, badEvidence := roster.OpenEvidence(m.GetEvidence())
	signed, badOrder := call.ParseOrder(m.GetCall().GetOrder())
	if badEvidence != nil || badOrder != nil {
		return false
	}

	timeout := time.Duration(m.GetCall().GetTimeoutMs()) * time.Millisecond
	return signed.Method == o.request.Method && bytes.Equal(m.GetCall().GetArgs(), o.args) &&
		m.GetCall().GetNames() == target.Fold(o.names) && evidence.Stages == o.request.Options.Rollout.String() &&
		timeout == max(o.request.Options.Timeout, 0).Truncate(time.Millisecond)
}
