package assistant

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/front/document"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	"dominion/internal/wire/stream"
	"dominion/internal/work/steps"
	"dominion/module"
)

// outbound has the read-only methods that send a caller's text to any host, and so can carry data out of the fleet.
var outbound = []string{"network.check", "network.http", "network.ping", "network.resolve", "time.offset"}

// isFitForTools reports whether an order of a method is complete in itself, and its answer is its result.
func isFitForTools(method string) bool {
	others := []string{steps.Method, "agent.upgrade", "copy.get", "copy.put", "metric.watch"}
	return !stream.Opens(method) && !slices.Contains(others, method)
}

// isReadable reports whether the tool read calls a method that the login may call. Func's methods repeat the others.
func isReadable(m module.Schema) bool {
	return m.Effect == module.Read && isFitForTools(m.Name) && !slices.Contains(outbound, m.Name) &&
		!strings.HasPrefix(m.Name, "func.")
}

// Access is what the assistant's login may do, on at least one machine.
type Access struct {
	Operator string   `json:"operator"`
	Reads    []string `json:"reads"`    // Reads has the sorted methods of the tool read.
	Proposes []string `json:"proposes"` // Proposes has the sorted methods that need an approval.
	Warnings []string `json:"warnings"`

	hasRoster  bool // The login is one of the people of a roster.
	hasSubs    bool
	lacksFacts bool
	methods    []module.Schema
}

const noFacts = "the policy hides all facts, labels, events and inventories from this login; to show them, add " +
	"\"read: facts\" to the policy line that lists its methods"

// UnsafeError says why a login must not be given to an assistant, and how to limit it.
type UnsafeError string

func (e UnsafeError) Error() string { return string(e) }

func refuseLogin(format string, args ...any) error {
	return advise(UnsafeError(fmt.Sprintf(format, args...)), tellPerson)
}

// CheckAccess returns an UnsafeError if a login could change anything without a person's approval.
func CheckAccess(ctx context.Context, conn *client.Conn) (*Access, error) {
	if conn.Local() {
		return nil, refuseLogin("an assistant may not use root's local socket, which has all rights; use --context " +
			"with the assistant's own login; to set one up, run: dominion mcp setup assistant")
	}
	status, err := conn.Fleet.Status(ctx, &apipb.StatusRequest{Brief: true})
	if err != nil {
		return nil, err
	}

	shown, err := conn.Access.ShowPolicy(ctx, new(apipb.ShowPolicyRequest))
	if err != nil {
		return nil, err
	}
	a := &Access{Operator: conn.Login().Operator, hasSubs: status.GetSubOverlords() > 0}
	if a.methods, err = conn.Schemas(ctx); err != nil {
		return nil, err
	}
	version, err := conn.Roster(ctx)
	if err != nil {
		return nil, err
	}

	var r *roster.Roster
	if version != nil {
		r = version.Roster
	}
	return a, a.evaluate(document.RightsOf(shown), r)
}

// evaluate completes a from the login's lines in the overlord's policy, and from the roster, which may be nil.
func (a *Access) evaluate(rights document.Rights, r *roster.Roster) error {
	byPolicy, err := a.checkPolicy(rights)
	if err != nil {
		return err
	}

	deciding, source := byPolicy, "policy"
	if a.hasRoster = r != nil && r.Has(a.Operator); a.hasRoster {
		if err := a.checkNoApprover(r); err != nil {
			return err
		}
		deciding, source = r.Policy.ListCoverage(r.SubjectOf(a.Operator), a.methods), "roster"
	}
	for _, line := range deciding {
		if err := a.checkLine(source, line); err != nil {
			return err
		}
	}
	if err := a.checkSafeWithoutRoster(byPolicy); err != nil {
		return err
	}

	a.listUses(byPolicy, deciding)
	showsFacts := func(l policy.Written) bool { return strings.Contains(l.Keys["read"], "facts") || l.Keys["read"] == "*" }
	if a.lacksFacts = !rights.ReadsAll && !slices.ContainsFunc(rights.Lines, showsFacts); a.lacksFacts {
		a.warn("%s", noFacts)
	}
	if rights.ReadsAll || slices.ContainsFunc(rights.Lines, showsJobs) {
		a.warn("%s can read other people's jobs, whose arguments and output may contain secrets; give it only "+
			"\"read: facts\", as in the policy lines printed by: dominion mcp setup %[1]s", a.Operator)
	}
	if r != nil && !a.hasRoster {
		a.warn("%s is not in the roster, so machines that have the roster refuse its calls; to add it, ask a keeper "+
			"to run: "+
			"dominion roster edit", a.Operator)
	}
	return nil
}

// showsJobs reports whether a line has a right to read more than facts.
func showsJobs(l policy.Written) bool {
	return l.Keys["read"] != "" && !strings.EqualFold(l.Keys["read"], "facts")
}

// checkPolicy refuses administrative rights, which no roster guards.
func (a *Access) checkPolicy(rights document.Rights) ([]policy.Coverage, error) {
	const setup = "to print the policy lines to use, run: dominion mcp setup"
	if _, isLimited := policy.Limit(a.Operator); isLimited {
		return nil, refuseLogin("%s may call only one method, and cannot list machines; give the assistant a login "+
			"without --only, and limit it in the policy", a.Operator)
	}
	if rights.Unlimited {
		return nil, refuseLogin("the overlord has no policy, so %s could revoke machines and add operators; %s",
			a.Operator, setup)
	}

	lines, err := policy.ListWrittenCoverage(rights.Lines, a.methods)
	if err != nil {
		return nil, err
	}
	for _, line := range lines {
		if line.Actions != nil {
			return nil, refuseLogin("policy line %d gives %s administrative rights, which need no approval (%s); an "+
				"assistant needs a login of its own, whose policy lines list methods explicitly; %s",
				line.Line, a.Operator, listFirst(line.Actions), setup)
		}
	}

	// A sub-overlord without a policy refuses direct connections only below a policy with teams or conditions.
	return lines, nil
}

func (a *Access) checkNoApprover(r *roster.Roster) error {
	if slices.Contains(r.Keepers, a.Operator) {
		return refuseLogin("%s is a keeper of the roster; remove the assistant from the keepers, and never give it "+
			"a person's login; to set up its own login, run: dominion mcp setup", a.Operator)
	}
	if lines := r.Policy.ListLinesApprovedBy(a.Operator); lines != nil {
		return refuseLogin("roster line %d accepts approvals from %s; to exclude this login from that line's "+
			"approvers, "+
			"ask a keeper to run: dominion roster edit", lines[0], a.Operator)
	}
	return nil
}

// checkSafeWithoutRoster refuses a line of the policy that would need no approval after a change of the roster.
func (a *Access) checkSafeWithoutRoster(byPolicy []policy.Coverage) error {
	for _, line := range byPolicy {
		if changing, reading, _ := listRisks(line); !line.NeedsApproval && (changing != nil || reading != nil) {
			return refuseLogin("policy line %d would let %s call %s without approval if the roster changed; add "+
				"\"roster: approvals\" to that line, after upgrading any overlord that does not support this key",
				line.Line, a.Operator, listFirst(slices.Concat(changing, reading)))
		}
	}
	return nil
}

// listRisks returns the methods of a line that change a machine, read any file, and send data to any host.
func listRisks(line policy.Coverage) (changing, reading, sending []string) {
	for _, m := range line.Methods {
		switch power := policy.PowerOf(m.Name, m.Effect == module.Read); {
		case m.Name == steps.Method: // Each step needs its own right.
		case m.Effect != module.Read || power == policy.Root || power == policy.Disturb:
			changing = append(changing, m.Name)
		case power == policy.Secrets && !line.LimitsArgs:
			reading = append(reading, m.Name)
		case slices.Contains(outbound, m.Name):
			sending = append(sending, m.Name)
		}
	}
	return changing, reading, sending
}

// checkLine refuses a line with which the login alone could change something, or read a person's key.
func (a *Access) checkLine(source string, line policy.Coverage) error {
	if line.NeedsApproval {
		return nil
	}

	changing, reading, sending := listRisks(line)
	fix := "to restrict that line to people, or to make it require approvals, ask a keeper to run: dominion roster edit"
	if source == "policy" {
		fix = "move these methods to a line with \"roster: approvals\""
	}
	switch {
	case changing != nil:
		return refuseLogin("%s line %d lets %s change machines without approval (%s); %s",
			source, line.Line, a.Operator, listFirst(changing), fix)
	case reading != nil:
		return refuseLogin("%s line %d lets %s read any file without approval, including keys (%s); %s",
			source, line.Line, a.Operator, listFirst(reading), fix)
	case sending != nil:
		a.warn("%s line %d lets %s send data to any host (%s); no tool does that, but an assistant with a shell could",
			source, line.Line, a.Operator, listFirst(sending))
	}
	return nil
}

// listUses sets Reads and Proposes to the methods that both the policy and the deciding lines allow.
func (a *Access) listUses(byPolicy, deciding []policy.Coverage) {
	a.Reads, a.Proposes = []string{}, []string{}
	allowed, proposable := listCovered(byPolicy, false), listCovered(byPolicy, true)
	alone, approved := listCovered(deciding, false), listCovered(deciding, true)
	for _, m := range a.methods {
		switch {
		case !isFitForTools(m.Name):
		case allowed[m.Name] && alone[m.Name] && isReadable(m):
			a.Reads = append(a.Reads, m.Name)
		case (allowed[m.Name] || proposable[m.Name]) && a.hasRoster && approved[m.Name] && !alone[m.Name]:
			a.Proposes = append(a.Proposes, m.Name)
		}
	}
}

func listCovered(lines []policy.Coverage, withApproval bool) map[string]bool {
	covered := make(map[string]bool)
	for _, line := range lines {
		for _, m := range line.Methods {
			covered[m.Name] = covered[m.Name] || line.NeedsApproval == withApproval
		}
	}
	return covered
}

// findUse returns the tool with which the login may call a method, or "none".
func (a *Access) findUse(method string) string {
	switch {
	case slices.Contains(a.Reads, method):
		return "read"
	case slices.Contains(a.Proposes, method):
		return "propose"
	}
	return "none"
}

// HasSubOverlords reports whether some machines may be reached only with --delegate.
func (a *Access) HasSubOverlords() bool { return a.hasSubs }

// NeedsKey reports whether the login's orders need the signature of an ssh key.
func (a *Access) NeedsKey() bool { return a.hasRoster }

func (a *Access) warn(format string, args ...any) {
	a.Warnings = append(a.Warnings, fmt.Sprintf(format, args...))
}

func listFirst(names []string) string {
	const shown = 3
	if len(names) > shown+1 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
