package roster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/text/input"
	"dominion/internal/trust/policy"
	"dominion/module"
	"dominion/target"
)

// Work is what a roster decides on.
type Work struct {
	policy.Request          // Approvers and IsEmergency are ignored, and Who only explains a refusal.
	Machines       []string // They are sorted.
	Schemas        func(method string) []module.Schema
}

// Verdict is the answer of the roster's policy. Its lists are sorted.
type Verdict struct {
	Denied      []string // These machines must not run the work now.
	Why         string
	IsHopeless  bool     // No approval would help for one of them.
	Approvers   []string // The approvals of these people would help.
	IsEmergency bool     // Only a line for emergencies allows a call.

	timing policy.Timing
}

// TimingOf returns the evaluations by which a verdict depends on the time, apart from a right for a time.
func TimingOf(v *Verdict) policy.Timing { return v.timing }

// Err returns nil if no machine is denied.
func (v *Verdict) Err() error {
	if v.Denied == nil {
		return nil
	}
	return call.Errorf(call.Denied, "%s", v.Why)
}

// Judge is CheckAuthor and Decide.
func (r *Roster) Judge(c Claim, w Work) *Verdict {
	if c == (Claim{}) && w.Who.Name != "" && !r.Has(w.Who.Name) {
		return &Verdict{Denied: w.Machines, Why: DescribeOutsider(w.Who.Name), IsHopeless: true}
	}
	if err := r.CheckAuthor(c); err != nil {
		return &Verdict{Denied: w.Machines, Why: call.DetailOf(err), IsHopeless: true}
	}
	return r.Decide(c.Evidence, w)
}

// Unsigned returns evidence with which Decide answers for an author who has no approval.
func Unsigned(kind, author string) *Evidence {
	return &Evidence{Statement: Statement{Kind: kind, Author: author}}
}

// Decide counts the approvals, and takes the author's name for granted.
func (r *Roster) Decide(e *Evidence, w Work) *Verdict {
	return r.decideWith(e, w, slices.Collect(maps.Keys(r.ListApprovals(e))))
}

// decideWith is Decide as if some people had approved.
func (r *Roster) decideWith(e *Evidence, w Work, approvers []string) *Verdict {
	p, v, right := r.Policy.WithSchemas(w.Schemas), new(Verdict), e.Right
	if right != nil && (right.Author != e.Author || r.CheckAuthor(Claim{Evidence: right}) != nil) {
		right = nil
	}
	w.Who, w.IsEmergency, w.Approvers = r.SubjectOf(e.Author), false, approvers
	for _, c := range w.Calls {
		decision := p.Decide(w.Request, c, addNewName(c, w.Machines))
		denied := decision.Denied
		v.timing = append(v.timing, decision.Timing...)
		if denied != nil && right.covers(c.Method, w.At) {
			lent := w.Request
			lent.Approvers = sortOnce(slices.AppendSeq(slices.Clone(w.Approvers), maps.Keys(r.ListApprovals(right))))
			outside := slices.DeleteFunc(slices.Clone(denied), right.targets.Matches)
			denied = sortOnce(append(outside, p.Decide(lent, c, denied).Denied...))
		}
		if denied != nil && e.Kind == Order {
			urgent := w.Request
			urgent.IsEmergency = true
			left := p.Decide(urgent, c, denied).Denied
			denied, v.IsEmergency = left, v.IsEmergency || len(left) < len(denied)
		}
		if denied != nil {
			v.Why = cmp.Or(v.Why, describeExpiry(right, c.Method, w.At, denied))
			r.explain(v, p, w.Request, c, denied)
		}
		if denied != nil && c.Method == methodRename {
			denied = w.Machines
		}
		v.Denied = sortOnce(append(v.Denied, denied...))
	}
	return v
}

// describeExpiry returns "" unless a right for a denied call has expired by a time. right may be nil.
func describeExpiry(right *Evidence, method string, at time.Time, denied []string) string {
	if right == nil || at.Before(right.Until()) || !right.methods.Match(method) ||
		!slices.ContainsFunc(denied, right.targets.Matches) {
		return ""
	}
	return fmt.Sprintf("the temporary right %s for %s has expired (%s); to ask for a new one, see: dominion request "+
		"--help",
		right.ID(), method, right.Until().UTC().Format(time.RFC3339))
}

// explain adds to a verdict what a denied call lacks.
func (r *Roster) explain(v *Verdict, p *policy.Policy, req policy.Request, c policy.Call, denied []string) {
	req.Approvers = r.People
	if d := p.Decide(req, c, denied); d.Denied != nil {
		if !v.IsHopeless {
			v.IsHopeless = true
			v.Why = fmt.Sprintf("the roster does not let %s call %s%s", req.Who.Name, c.Method, describeUnmet(p, req, d))
		}
		return
	}
	people, wanted := p.FindApprovers(req, c, denied)
	v.Approvers = sortOnce(append(v.Approvers, people...))
	v.Why = cmp.Or(v.Why, fmt.Sprintf("for %s the roster requires %.300s", c.Method, strings.Join(wanted, ", ")))
}

// describeUnmet returns a clause to append to a refusal, or "".
func describeUnmet(p *policy.Policy, req policy.Request, d policy.Decision) (clause string) {
	for _, u := range d.Unmet {
		clause += fmt.Sprintf("; roster line %d allows it only when %.200s", u.Line, u.When)
		if req.Count == 0 && u.Err != nil && strings.Contains(u.When, "count") {
			clause += ", and count is not available for schedules and rules"
		}
	}
	return clause + p.Explain(req.Who, d.Method)
}

// ListGuarded returns the machines on which an author's work needs an approval, whether or not it has it.
func (r *Roster) ListGuarded(kind, author string, w Work) []string {
	if !r.Has(author) || !r.Policy.HasApprovals() {
		return nil
	}
	return r.Decide(Unsigned(kind, author), w).Denied
}

// ExpandRight returns the methods and the sorted machines of a right for a time.
func ExpandRight(right *Evidence, schemas []module.Schema, known []string) (methods, machines []string) {
	for _, s := range schemas {
		if right.methods.Match(s.Name) {
			methods = append(methods, s.Name)
		}
	}
	found, _ := right.targets.Resolve(target.Env{Known: known}) // It has no groups.
	return methods, sortOnce(slices.Concat(found.Names, found.Unknown))
}

// DecideRight says which approvals a right for a time still lacks, among some methods and sorted machines. It leaves
// out what no approval would allow.
func (r *Roster) DecideRight(right *Evidence, schemas []module.Schema, machines []string) (v *Verdict, isOfUse bool) {
	_, machines = ExpandRight(right, nil, machines)
	v = new(Verdict)
	alone := policy.Request{Who: r.SubjectOf(right.Author), At: time.Now()}
	present, all := alone, alone
	present.Approvers, all.Approvers = slices.Collect(maps.Keys(r.ListApprovals(right))), r.People
	for _, s := range schemas {
		if !right.methods.Match(s.Name) {
			continue
		}
		p := r.Policy.AssumeConditions().WithSchemas(func(string) []module.Schema { return []module.Schema{s} })
		c := policy.Call{Method: s.Name}
		for _, g := range p.Decide(all, c, p.Decide(alone, c, machines).Denied).Allowed {
			isOfUse = true
			if denied := p.Decide(present, c, g.Machines).Denied; denied != nil {
				r.explain(v, p, present, c, denied)
				v.Denied = sortOnce(append(v.Denied, denied...))
			}
		}
	}
	return v, isOfUse
}

const methodRename = "agent.rename"

// addNewName adds the name that a call would give a machine, since that may have fewer approvals.
func addNewName(c policy.Call, machines []string) []string {
	var in struct{ Name string }
	if c.Method != methodRename || json.Unmarshal(c.Args, &in) != nil {
		return machines
	}
	name, err := input.Name(in.Name)
	if err != nil { // The method refuses it.
		return machines
	}
	return sortOnce(append([]string{name}, machines...))
}

// sortOnce sorts names in place and drops repeats. Without names it returns nil.
func sortOnce(names []string) []string {
	if slices.Sort(names); len(names) == 0 {
		return nil
	}
	return slices.Compact(names)
}
