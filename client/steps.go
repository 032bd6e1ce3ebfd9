package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"dominion/call"
	"dominion/internal/work/callargs"
	"dominion/internal/work/copysource"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/mistake"
	"dominion/internal/work/steps"
	"dominion/module"
)

// MethodSteps is the method of a job with steps.
const MethodSteps = steps.Method

// Steps is a checked list of steps; see docs/daily/steps.md. Pass it to Client.RunSteps or Client.SetSchedule.
type Steps struct {
	// DryRun makes each step show what it would change, as far as its method can.
	DryRun bool

	file       *steps.File
	vars       *Vars // vars is nil until SetVars.
	hasSentOwn bool  // hasSentOwn reports whether SendOwnFiles has completed the steps.
}

// StepsResult is one machine's output for a list of steps.
type StepsResult = steps.Result

// StepOutcome is what became of one step.
type StepOutcome = steps.Outcome

// ParseStepsResult reads the output of a job with steps. It has no steps if the machine has run none.
func ParseStepsResult(output []byte) StepsResult { return steps.ParseResult(output) }

// ReadSteps reads and checks a file of steps. A mistake is an error with the code Invalid that names its line.
func (c *Conn) ReadSteps(ctx context.Context, path string) (*Steps, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	defer f.Close()
	return c.ParseSteps(ctx, path, f)
}

// ParseSteps is ReadSteps for YAML or JSON from a reader. Errors name path, and local files are relative to it.
func (c *Conn) ParseSteps(ctx context.Context, path string, text io.Reader) (*Steps, error) {
	methods := c.newMethodFinder(ctx)
	f, err := steps.ReadFile(path, text, methods.Methods)
	if methods.err != nil {
		return nil, methods.err
	}
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	s := &Steps{file: f}
	s.reportMistakes(ctx)
	return s, nil
}

func (s *Steps) reportMistakes(ctx context.Context) {
	mistake.Report(ctx, s.file.Mistakes...)
}

// reportStepsByDefault is reportByDefault for a list. A front end has got the list's mistakes from ParseSteps.
func (c *Client) reportStepsByDefault(ctx context.Context, s *Steps) (context.Context, *Client) {
	if mistake.IsHandled(ctx) {
		return ctx, c
	}
	ctx, c = c.reportByDefault(ctx)
	s.reportMistakes(ctx)
	return ctx, c
}

// OneStep returns the list that calls one method. args are those of Client.Call. A zero timeout is the method's.
func (c *Conn) OneStep(ctx context.Context, method string, args any, timeout time.Duration) (*Steps, error) {
	raw, err := encodeArgs(args)
	if err == nil {
		raw, err = c.plainArgs(ctx, method, raw)
	}
	if err != nil {
		return nil, err
	}
	list := steps.List{Steps: []steps.Step{{Call: method, With: raw, TimeoutMs: timeout.Milliseconds()}}}
	list.Steps[0].AddDefaults()
	plan, err := c.planSteps(ctx, list.Encode())
	if err != nil {
		return nil, err
	}
	return &Steps{file: &steps.File{Plan: plan}}, nil
}

// A methodFinder fetches only the modules that steps use.
type methodFinder struct {
	steps.Methods
	err error // err is the first failure to fetch one.
}

func (c *Conn) newMethodFinder(ctx context.Context) *methodFinder {
	f := new(methodFinder)
	f.Find = func(method string) []module.Schema {
		if f.err != nil || call.CheckMethod(method) != nil {
			return nil
		}
		versions, err := c.Versions(ctx, method)
		if call.CodeOf(err) != call.NotFound {
			f.err = err
		}
		return versions
	}
	f.List = func() (names []string) {
		schemas, _ := c.Schemas(ctx) // The mistake is reported without a suggestion then.
		for _, s := range schemas {
			names = append(names, s.Name)
		}
		return names
	}
	return f
}

func (c *Conn) planSteps(ctx context.Context, args []byte) (*steps.Plan, error) {
	list, err := steps.Parse(args)
	if err != nil {
		return nil, err
	}
	methods := c.newMethodFinder(ctx)
	plan := steps.NewPlan(list, methods.Find)
	err = plan.Check()
	return plan, cmp.Or(methods.err, err)
}

// describeCall returns the schema of one call, and the method by which a maintenance judges it. For steps, both
// depend on the arguments. passes reports whether the call only takes somebody's access away.
func (c *Conn) describeCall(
	ctx context.Context, s module.Schema, args []byte,
) (_ module.Schema, judged string, passes bool, _ error) {
	if s.Name != MethodSteps {
		return s, s.Name, maintenance.RemovesAccess(s.Name, args), nil
	}
	plan, err := c.planSteps(ctx, args)
	if err != nil {
		return s, "", false, err
	}
	s.Effect, s.Timeout = plan.Effect, plan.Timeout.String()
	return s, plan.Yielding, plan.OnlyRemovesAccess(), nil
}

// StartAtFailure lets the machines of a group begin at the step that failed there, and returns that step's number.
// It compares the steps before it, so large files must have been sent.
func (s *Steps) StartAtFailure(job call.JobID, earlier *Group) (int, error) {
	s.file.Continues = job.String()
	index, err := s.file.StartAtFailure(earlier.Names, earlier.Output)
	return index + 1, err
}

// SendSteps uploads the large files of a list, and returns the arguments of MethodSteps.
func (c *Conn) SendSteps(ctx context.Context, s *Steps, opt SendOptions) (json.RawMessage, error) {
	opt.Defer = false
	if s.HasOwnFiles() && !s.hasSentOwn {
		return nil, call.Errorf(call.Invalid, "steps with template or per_machine need Client.SendOwnFiles first")
	}
	for _, u := range s.file.Uploads {
		if u.Kind.IsOn() {
			continue
		}
		if u.Script != nil {
			if err := c.SendContent(ctx, u.Script); err != nil {
				return nil, err
			}
			continue
		}
		own := opt
		own.Exclude = slices.Concat(opt.Exclude, u.Exclude)
		sent, err := c.Send(ctx, u.Path, own)
		if err != nil {
			return nil, err
		}
		if len(sent.LeftOut) > 0 {
			return nil, fmt.Errorf("%s is not a regular file, directory or symbolic link", sent.LeftOut[0])
		}
		s.file.SetManifest(u.Step, sent.Manifest, sent.ManifestSize)
	}
	s.file.DryRun = s.DryRun
	return s.file.Encode(), nil
}

// HasOwnFiles reports whether a step has template or per_machine.
func (s *Steps) HasOwnFiles() bool {
	return slices.ContainsFunc(s.file.Uploads, func(u steps.Upload) bool { return u.Kind.IsOn() })
}

// SetVars sets the variables for the steps with template: true.
func (s *Steps) SetVars(vars Vars) { s.vars = &vars }

// Vars returns what SetVars has set.
func (s *Steps) Vars() Vars { return *cmp.Or(s.vars, new(Vars)) }

// HasTemplate reports whether a step reads Vars.
func (s *Steps) HasTemplate() bool {
	return slices.ContainsFunc(s.file.Uploads, func(u steps.Upload) bool { return u.Kind.Template })
}

// listOwnFiles returns the steps with template or per_machine, and the source of each.
func (s *Steps) listOwnFiles() (uploads []steps.Upload, sources []*copysource.Each) {
	for _, u := range s.file.Uploads {
		if u.Kind.IsOn() {
			uploads = append(uploads, u)
			sources = append(sources, &copysource.Each{Kind: u.Kind, Path: u.Path, Exclude: u.Exclude})
		}
	}
	return uploads, sources
}

// SendOwnFiles is SendEach for the steps with template or per_machine. It comes before Conn.SendSteps.
func (c *Client) SendOwnFiles(ctx context.Context, s *Steps, opt SendOptions) error {
	uploads, sources := s.listOwnFiles()
	if len(sources) == 0 {
		return nil
	}
	if _, err := c.readEach(ctx, callargs.MethodPut, s.Vars(), sources...); err != nil {
		return err
	}

	for i, source := range sources {
		sent, err := c.conn.sendVariants(ctx, source, opt)
		if err != nil {
			return err
		}
		var note callargs.VarsNote
		if source.Template {
			note = s.Vars().makeNote()
		}
		s.file.SetManifests(uploads[i].Step, sent.Manifests, note)
	}
	s.hasSentOwn = true
	return nil
}

// RenderSteps is RenderEach for the steps with template or per_machine.
func (c *Client) RenderSteps(ctx context.Context, s *Steps, dir string) ([]string, error) {
	uploads, sources := s.listOwnFiles()
	machines, err := c.readEach(ctx, "", s.Vars(), sources...)
	for i := 0; err == nil && i < len(sources); i++ {
		err = sources[i].WriteBelow(dir, uploads[i].To)
	}
	return machines, err
}

// SendContent uploads bytes that an order names by their digest, such as a large script.
func (c *Conn) SendContent(ctx context.Context, content []byte) error {
	s := c.newSender(SendOptions{})
	s.all = int64(len(content))
	s.addToBatch(newOutgoing(sha256.Sum256(content), content))
	return s.sendBatch(ctx)
}

// RunSteps is Call for a list of steps. While a machine works, a Recent event names each step that it begins.
func (c *Client) RunSteps(ctx context.Context, s *Steps) (*Job, error) {
	ctx, c = c.reportStepsByDefault(ctx, s)
	if err := c.SendOwnFiles(ctx, s, SendOptions{}); err != nil {
		return nil, err
	}
	args, err := c.conn.SendSteps(ctx, s, SendOptions{})
	if err != nil {
		return nil, err
	}
	return c.Call(ctx, MethodSteps, args)
}
