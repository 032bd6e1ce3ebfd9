package policy

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/internal/machine/where"
	"dominion/internal/text/nameset"
	"dominion/module"
)

// Anywhere stands for the machine of an administrative action. Only a line for all machines allows one.
const Anywhere = ""

// Call is one method or action that needs a right.
type Call struct {
	Method string
	Args   []byte // They are a JSON object. Nil means that they are not known, so a condition on them fails.
}

// CallOf returns a call whose arguments are known, even if there are none.
func CallOf(method string, args []byte) Call {
	if len(args) == 0 {
		args = []byte("{}")
	}
	return Call{method, args}
}

// CallsOf returns calls whose arguments are not known.
func CallsOf(methods ...string) (calls []Call) {
	for _, m := range methods {
		calls = append(calls, Call{Method: m})
	}
	return calls
}

// Request is what an operator wants to do.
type Request struct {
	Who   Subject
	Calls []Call
	Count int       // It counts all machines of the order. Zero means that it is not known.
	At    time.Time // The calls would start then.
	// Until, unless it is zero, is a later time at which a condition must hold too.
	Until time.Time
	// Timeless lets each condition on the time hold. A freeze must not end the rules that watch the machines.
	Timeless bool
	// IgnoresFreeze lets a condition hold if only the time makes it false. Unlike with Timeless, its other parts count.
	IgnoresFreeze bool
	// Approvers, who are distinct, and IsEmergency open further lines of a roster.
	Approvers   []string
	IsEmergency bool
}

// Decision is the answer for one call.
type Decision struct {
	Method  string
	Denied  []string // They keep the order of the question.
	Allowed []Grant  // Each machine is under the first line that allows it.
	Unmet   []Unmet  // These are the first lines that would allow a denied machine but for their condition.
	Timing  Timing
	// Excluded has the machines of Denied that a line allows by this overlord's own labels and groups, but not with
	// those of a sub-overlord. For those of Unknown, a sub-overlord's word is missing.
	Excluded, Unknown nameset.Set
	// Hosts has the sub-overlords of Denied that a line matches without naming them.
	Hosts nameset.Set

	by *Policy // by is the first of the policies that denies a machine.
}

// Timing has the evaluations by which a decision depends on the time. It is nil if there are none.
type Timing []timedOutcome

type timedOutcome struct {
	when         *where.CallCondition
	call         where.Call
	holds, fails bool
}

// IsSameAt reports whether the decision stands with these values of Request.At and Request.Until.
func (t Timing) IsSameAt(at, until time.Time) bool {
	return !slices.ContainsFunc(t, func(o timedOutcome) bool {
		holds, err := judgeBetween(o.when, o.call, at, until)
		return holds != o.holds || o.fails != (err != nil)
	})
}

func judgeBetween(when *where.CallCondition, c where.Call, at, until time.Time) (holds bool, err error) {
	c.Now = at
	if holds, err = when.Judge(&c); !holds || until.IsZero() {
		return holds, err
	}
	c.Now = until
	return when.Judge(&c)
}

// Unmet is a condition that does not hold.
type Unmet struct {
	Line int
	When string
	Err  error // It is nil if the condition is false. It may quote arguments, so it belongs in no log.
}

const maxUnmet = 3

// Check decides each call in turn, and returns the first decision that denies a machine, or the zero one.
func (p *Policy) Check(r Request, machines []string) Decision {
	for _, c := range r.Calls {
		if d := p.Decide(r, c, machines); len(d.Denied) > 0 {
			return d
		}
	}
	return Decision{}
}

// CheckRename returns those of a machine's two names on which a request is denied. A site has no record of the new
// name yet, which gets the marks of the old one.
func (p *Policy) CheckRename(r Request, old, new string) (denied []string) {
	for _, c := range r.Calls {
		d := p.Decide(r, c, []string{old, new})
		denied = append(denied, slices.DeleteFunc(slices.Clone(d.Denied), func(name string) bool {
			return name == new && d.Unknown.Has(name)
		})...)
	}
	return denied
}

// Decide answers for one call. The machines are valid names in lower case, or Anywhere alone.
func (p *Policy) Decide(r Request, c Call, machines []string) Decision {
	d := p.decideByLines(r, c, machines)
	if p == nil || p.also == nil {
		return d
	}
	return d.narrow(p.also.Decide(r, c, machines), machines)
}

func (p *Policy) decideByLines(r Request, c Call, machines []string) Decision {
	d := Decision{Method: c.Method, Denied: machines, by: p}
	if !withinLimit(r.Who.Name, c.Method) {
		return d
	}
	if p == nil || len(machines) == 0 {
		return Decision{Method: c.Method}
	}
	e := p.newEvaluation(r, c)
	lines := p.findOpen(r, c)
	var excluded, unknown, hosts nameset.Set
	for _, l := range lines {
		allowed := e.selectAllowed(l, d.Denied)
		if unnamed := p.findUnnamedHosts(l); slices.ContainsFunc(allowed, unnamed.Has) {
			hosts = hosts.With(unnamed.Intersect(nameset.Of(allowed...)).List()...)
			allowed = nameset.Of(allowed...).Without(unnamed).List()
		}
		objections := e.checkWithSites(l, allowed)
		allowed = objections.removeFrom(allowed)
		excluded = excluded.With(objections.excluded.List()...)
		unknown = unknown.With(objections.unknown.List()...)
		d.Timing = e.timing
		if len(allowed) == 0 {
			continue
		}
		d.Allowed = append(d.Allowed, Grant{Line: l.number, Machines: allowed})
		if d.Denied = subtract(d.Denied, allowed); len(d.Denied) == 0 {
			return d
		}
		e.classes = nil
	}

	if excluded.Len()+unknown.Len()+hosts.Len() > 0 {
		d.Hosts = hosts.Intersect(nameset.Of(d.Denied...))
		d.Unknown = unknown.Intersect(nameset.Of(d.Denied...))
		d.Excluded = excluded.Intersect(nameset.Of(d.Denied...)).Without(d.Unknown)
	}
	for _, l := range lines {
		if l.when == nil || len(d.Unmet) == maxUnmet {
			continue
		}
		if named := nameset.Subtract(p.selectTargets(l, d.Denied), d.Hosts.List()); len(named) > 0 {
			_, err := e.judge(l.when, e.labelsOf(named[0]))
			d.Unmet = append(d.Unmet, Unmet{l.number, l.when.Text, err})
		}
	}
	return d
}

func (p *Policy) newEvaluation(r Request, c Call) *evaluation {
	return &evaluation{Policy: p, Request: r, args: sync.OnceValue(func() []map[string]any { return p.decodeArgs(c) })}
}

// findOpen returns the lines that may allow a call.
func (p *Policy) findOpen(r Request, c Call) []*line {
	return slices.DeleteFunc(p.findCovering(r.Who, c.Method), func(l *line) bool { return p.isClosed(l, r) })
}

// Reason returns a clause to append to a refusal, or "".
func (p *Policy) Reason(who Subject, d Decision) (clause string) {
	for _, u := range d.Unmet {
		clause += fmt.Sprintf("; policy line %d allows it only when %.200s", u.Line, u.When)
	}
	return clause + d.ExplainSites(p.ViewOf(who)) + p.ExplainDenial(who, d)
}

// ExplainDenial is Explain by the policy that has denied a call. It names an overlord above that owns this policy.
func (p *Policy) ExplainDenial(who Subject, d Decision) string {
	if d.by == nil || p.why != "" {
		return p.Explain(who, d.Method)
	}
	clause := d.by.Explain(who, d.Method)
	switch {
	case d.by.owner != "":
		clause += "; the policy of overlord/" + d.by.owner + " denies it"
	case p.owner != "":
		clause += "; this site's own policy denies it"
	}
	return clause
}

// findCovering returns an operator's lines for a method.
func (p *Policy) findCovering(who Subject, name string) []*line {
	return slices.DeleteFunc(p.findNaming(who, name), func(l *line) bool { return p.findRosterGap(l, who, name) != "" })
}

// findNaming is findCovering without regard to the key roster.
func (p *Policy) findNaming(who Subject, name string) []*line {
	looks := sync.OnceValue(func() bool {
		versions := p.versionsOf(name)
		return PowerOf(name, len(versions) == 1 && versions[0].Effect == module.Read) == Look
	})
	twin, covered := twinOf(name), make(map[string]bool) // Many lines repeat their methods.
	return slices.DeleteFunc(p.findLines(who), func(l *line) bool {
		covers, known := covered[l.methodsText]
		if !known {
			covers = l.coversMethod(name) || l.looks && looks()
			covered[l.methodsText] = covers
		}
		// A line without teams or conditions may be from older files, and must not gain the twin.
		return !covers && (twin == "" || l.when == nil && l.teams == nil || !l.coversMethod(twin))
	})
}

// twinOf returns the method that does the same as one of Func's, or "".
// A line for service.start, stop, restart, reload or status that has when or teams also covers Func's call, and its
// condition finds the service in args.name.
func twinOf(name string) string {
	verb, is := strings.CutPrefix(name, "func.service_")
	if is && slices.Contains([]string{"start", "stop", "restart", "reload", "status"}, verb) {
		return "service." + verb
	}
	return ""
}

func (p *Policy) versionsOf(method string) []module.Schema {
	if p.schemas == nil {
		return nil
	}
	return p.schemas(method)
}

// decodeArgs returns the arguments as each version of the method would get them. A nil map stands for unknown ones.
// A condition must hold with the defaults of every version. An omitted argument without a default is empty, 0 or false,
// and reading one that the method lacks is an error. For a fetch with wildcards, path is the directory before the first
// wildcard.
func (p *Policy) decodeArgs(c Call) (out []map[string]any) {
	versions := p.versionsOf(c.Method)
	for _, v := range versions {
		if args, err := v.Values(c.Args); err == nil && c.Args != nil {
			out = append(out, decodeFuncArgs(c.Method, args))
		}
	}
	if len(out) > 0 {
		return out
	}
	var plain map[string]any
	if len(versions) > 0 || json.Unmarshal(c.Args, &plain) != nil {
		return []map[string]any{nil}
	}
	return []map[string]any{plain} // Work waits for a site's method while none of its machines is connected.
}

// decodeFuncArgs opens the list that a method of the module func gets as one text.
// A condition reads it as args.args.
func decodeFuncArgs(method string, args map[string]any) map[string]any {
	text, isText := args["args"].(string)
	if !isText || !strings.HasPrefix(method, "func.") {
		return args
	}
	list := []any{}
	if text != "" && json.Unmarshal([]byte(text), &list) != nil {
		return nil
	}
	if args["args"] = list; twinOf(method) != "" && len(list) > 0 {
		if name, ok := list[0].(string); ok {
			args["name"], args["dry_run"] = strings.TrimSpace(name), false
		}
	}
	return args
}

// evaluation is the state of one Decide.
type evaluation struct {
	*Policy
	Request
	args   func() []map[string]any
	timing Timing
	// classes groups the machines that are left, for each set of label keys. A condition is evaluated once for a class.
	classes map[string]map[string][]string
}

func (e *evaluation) selectAllowed(l *line, machines []string) []string {
	if l.when == nil || e.Timeless && l.when.ReadsTime {
		return e.selectTargets(l, machines)
	}
	// The other variables often decide, and then no machine has to be looked at.
	switch holds, err := e.judge(l.when, nil); {
	case holds:
		return e.selectTargets(l, machines)
	case err == nil && !e.IgnoresFreeze || len(l.when.Labels) == 0:
		return nil
	}
	var fit []string
	for _, class := range e.classify(l.when, machines) {
		if holds, _ := e.judge(l.when, e.labelsOf(class[0])); holds {
			fit = append(fit, class...)
		}
	}
	if len(fit) == len(machines) {
		return e.selectTargets(l, machines)
	}
	slices.Sort(fit)
	return e.selectTargets(l, fit)
}

func (e *evaluation) classify(when *where.CallCondition, machines []string) map[string][]string {
	keys := fmt.Sprintf("%q", when.Labels)
	if e.classes == nil {
		e.classes = make(map[string]map[string][]string)
	}
	if e.classes[keys] == nil {
		classes := make(map[string][]string)
		for _, m := range machines {
			class := when.ClassOf(e.labelsOf(m))
			classes[class] = append(classes[class], m)
		}
		e.classes[keys] = classes
	}
	return e.classes[keys]
}

// labelsOf returns nil only if the labels are not known.
func (e *evaluation) labelsOf(machine string) map[string]string {
	if e.labels == nil || machine == Anywhere {
		return nil
	}
	if labels := e.labels(machine); labels != nil {
		return labels
	}
	return map[string]string{}
}

func (e *evaluation) judge(when *where.CallCondition, labels map[string]string) (holds bool, err error) {
	for _, args := range e.args() {
		c := where.Call{Args: args, Count: e.Count, Labels: labels}
		if holds, err = when.Judge(&c); err != nil && when.ReadsTime { // The other variables have not decided.
			holds, err = judgeBetween(when, c, e.At, e.Until)
			e.timing = append(e.timing, timedOutcome{when, c, holds, err != nil})
			holds = holds || e.IgnoresFreeze && e.isFrozen(when, c)
		}
		if !holds {
			break
		}
	}
	return holds, err
}

func (e *evaluation) isFrozen(when *where.CallCondition, c where.Call) bool {
	return slices.ContainsFunc([]time.Time{e.At, e.Until}, func(at time.Time) bool {
		c.Now = at
		return when.FailsOnlyByTime(c)
	})
}

// selectTargets returns the machines that a line names: all as they came, or some that are sorted.
func (p *Policy) selectTargets(l *line, machines []string) []string {
	switch {
	case l.all:
		return machines
	case len(machines) == 0 || machines[0] == Anywhere:
		return nil
	}
	return p.among(l.targets, machines)
}

// subtract returns all without a result of selectTargets.
func subtract(all, some []string) (rest []string) {
	if len(some) == len(all) {
		return nil
	}
	return nameset.Subtract(all, some)
}
