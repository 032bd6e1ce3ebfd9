package steps

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/truncate"
	"dominion/internal/work/callargs"
	"dominion/internal/work/maintenance"
	"dominion/internal/work/printed"
	"dominion/module"
)

// MethodReboot is the only method that a list can outlive.
const MethodReboot = "reboot.now"

const (
	unlimitedTime = time.Hour   // A step gets it if its method has no timeout.
	margin        = time.Minute // It lets a step's own timeout come first, and covers the wait after a restart.
)

// unfit has the methods that restart the agent, need their own order, or answer by live output.
var unfit = []string{
	Method, "agent.upgrade", "agent.rename", "agent.move", "agent.adopt", "agent.explain",
	"terminal.open", "terminal.replay", "tunnel.connect", "copy.get", "metric.watch",
}

// Catalogue returns all versions of a method, or none.
type Catalogue func(method string) []module.Schema

// Plan is a list with what its methods' schemas say about it.
type Plan struct {
	*List
	Effect module.Effect // It is the gravest of all steps.
	// Yielding is a method of the list that a maintenance stops, or empty.
	Yielding string
	Restarts bool          // A step waits for a reboot.
	Timeout  time.Duration // All steps together take at most so long.
	Cleanup  time.Duration // The steps with Always take at most so long.
	Undo     time.Duration // A guarded step that is stopped takes at most so long to undo its change.

	find  Catalogue
	calls []plannedCall
}

type plannedCall struct {
	versions    []module.Schema
	effect      module.Effect
	timeout     time.Duration
	when, until *condition // Check sets those that the step has.
}

// NewPlan never fails, since an overlord also resumes jobs whose methods no machine offers at present. Such a method
// counts as one that changes things.
func NewPlan(l *List, find Catalogue) *Plan {
	p := &Plan{List: l, Effect: module.Read, Timeout: margin, find: find, calls: make([]plannedCall, len(l.Steps))}
	for i, s := range l.Steps {
		c := &p.calls[i]
		if c.versions, c.effect = find(s.Call), module.Read; len(c.versions) == 0 {
			c.effect = module.Change
		}
		for _, v := range c.versions {
			own, _ := time.ParseDuration(v.Timeout) // An invalid one counts as none.
			c.effect, c.timeout = module.Graver(c.effect, v.Effect), max(c.timeout, min(own, MaxTime))
		}
		if printed.IsCommand(s.Call) { // This is the meaning of a signed step without a timeout; see AddDefaults.
			c.timeout = module.DefaultTimeout
		}
		guard := callargs.ReadGuard(s.Call, s.With)
		if guard.IsGuarded() { // Its commands and actions have their own deadlines.
			c.timeout = 0
		}
		p.Undo = max(p.Undo, guard.LimitUndo())
		c.timeout = cmp.Or(time.Duration(s.TimeoutMs)*time.Millisecond, c.timeout, unlimitedTime)
		longest := c.timeout + time.Duration(s.RetryMs)*time.Millisecond
		p.Effect, p.Timeout = module.Graver(p.Effect, c.effect), min(p.Timeout+longest, call.MaxLife)
		if s.Always {
			p.Cleanup += longest
		}
		if maintenance.Stops(s.Call, c.effect == module.Read) {
			p.Yielding = s.Call
		}
		p.Restarts = p.Restarts || s.Call == MethodReboot && !l.DryRun
	}
	return p
}

// Check checks every step against its schema, and compiles the conditions. The error has the code NotFound or Invalid.
func (p *Plan) Check() error {
	for i, s := range p.Steps {
		if len(p.calls[i].versions) == 0 {
			return call.Errorf(call.NotFound, "step %d: there is no method %s", i+1, s.Call)
		}
		if key, err := p.checkStep(i); err != nil {
			return call.Errorf(call.Invalid, "step %d: %s: %s", i+1, key, p.maskError(i, call.DetailOf(err)))
		}
	}
	return nil
}

// checkStep also returns the key that has the mistake.
func (p *Plan) checkStep(i int) (key string, err error) {
	s, c := p.Steps[i], &p.calls[i]
	switch {
	case slices.Contains(unfit, s.Call):
		return "call", fmt.Errorf("%s cannot be a step; run it as a separate order", s.Call)
	case s.ID != "" && !idShape().MatchString(s.ID):
		return "id", errors.New("use at most 32 lower-case letters, digits and underscores, and begin with a letter")
	case s.ID != "" && p.indexOf(s.ID) < i:
		return "id", fmt.Errorf("step %d already has the id %s", p.indexOf(s.ID)+1, s.ID)
	case s.RetryMs > 0 && strings.HasPrefix(s.Call, "command."):
		return "retry", errors.New("only a read-only method can be retried; to wait until a command succeeds, " +
			"use {run: 'until COMMAND; do sleep 1; done', timeout: 10m}")
	case s.RetryMs > 0 && c.effect != module.Read:
		return "retry", fmt.Errorf("only a read-only method can be retried, and %s may change something", s.Call)
	case s.Call == MethodReboot && string(membersOf(s.With)["wait"]) != "true":
		return "with", errors.New("a reboot step always waits for the machine; omit wait, or set it to true")
	case s.Call == MethodReboot && s.Until != "":
		return "until", errors.New("not supported in a reboot step; check the machine in a separate step after the " +
			"reboot")
	}
	if err := module.ValidateAny(c.versions, s.With); err != nil {
		return "with", err
	}
	if c.when, err = p.compile(i, s.If, false); err != nil {
		return "if", err
	}
	if c.when.reads("failed") && !s.Always {
		return "if", errors.New("the condition uses \"failed\", but only a step with always: true runs after a failure")
	}
	c.until, err = p.compile(i, s.Until, true)
	return "until", err
}

func (l *List) indexOf(id string) int {
	return slices.IndexFunc(l.Steps, func(s Step) bool { return s.ID == id })
}

func (p *Plan) maskingSchema(i int) module.Schema {
	return MaskingSchema(p.Steps[i].Call, p.calls[i].versions)
}

// MaskingSchema returns a schema in which a field is secret if it is so in any version.
func MaskingSchema(method string, versions []module.Schema) module.Schema {
	all := module.Schema{Name: method}
	for _, v := range versions {
		for _, f := range v.Fields {
			if at := slices.IndexFunc(all.Fields, func(x module.Field) bool { return x.Name == f.Name }); at < 0 {
				all.Fields = append(all.Fields, f)
			} else if f.Secret {
				all.Fields[at] = f
			}
		}
	}
	return all
}

func (p *Plan) maskError(i int, text string) string {
	return p.maskingSchema(i).ErrorMask(p.Steps[i].With)(text)
}

// StepLine describes one step, with its secrets masked.
func (p *Plan) StepLine(i int, salt []byte) string {
	if len(p.Steps[i].With) == 0 {
		return p.Steps[i].Call
	}
	return p.maskingSchema(i).Line(salt, p.Steps[i].With)
}

// Line describes the whole list in module.MaxLine bytes. A long step hides no other.
func (p *Plan) Line(salt []byte) string {
	head := Method + " "
	if p.Continues != "" {
		head = continuesPrefix + p.Continues + ") "
	}
	if call.Private(salt) {
		return head + "(private)"
	}
	if p.DryRun {
		head += "(dry run) "
	}
	lines := make([]string, len(p.Steps))
	for i := range lines {
		lines[i] = p.StepLine(i, salt)
	}
	for most := module.MaxLine; ; most = most * 3 / 4 {
		if line := head + strings.Join(lines, "; "); len(line) <= module.MaxLine {
			return line
		}
		for i := range lines {
			lines[i] = truncate.Marked(lines[i], most)
		}
	}
}

// AddDefaults writes into a new step the defaults that a client signs.
func (s *Step) AddDefaults() {
	if printed.IsCommand(s.Call) && s.TimeoutMs == 0 {
		s.TimeoutMs = callargs.LongTimeout.Milliseconds()
	}
	if s.Call == MethodReboot {
		s.With = callargs.Imply(s.With, "wait")
	}
}

// OnlyRemovesAccess reports whether each step that a maintenance would stop takes somebody's access away.
func (p *Plan) OnlyRemovesAccess() bool {
	for i, s := range p.Steps {
		if maintenance.Stops(s.Call, p.calls[i].effect == module.Read) && !maintenance.RemovesAccess(s.Call, s.With) {
			return false
		}
	}
	return p.Yielding != ""
}
