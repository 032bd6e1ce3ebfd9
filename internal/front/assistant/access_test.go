package assistant

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"dominion/internal/front/document"
	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/work/builtin"
	"dominion/module"
)

var usual = Setup{Operator: "bot", Targets: "*", Approvers: "ops"}

// evaluateLines takes no roster if rosterLines is empty.
func evaluateLines(a *Access, policyLines, rosterLines string) error {
	own := []module.Schema{{Name: "site.show", Effect: module.Read}, {Name: "site.deploy", Effect: module.Change}}
	a.methods = builtin.Complete(own)

	var r *roster.Roster
	if rosterLines != "" {
		first := rt.First(roster.DigestOf(nil), "{teams: ops, methods: '*', targets: '*'}", "bot")
		r = rt.Must(roster.Parse(roster.SetKey(first.Text, "policy", "\n"+rosterLines)))
	}
	p, who := rt.Must(policy.Parse([]byte(policyLines))), policy.Subject{Name: a.Operator}
	rights := document.Rights{Lines: p.ListLinesOf(who), ReadsAll: p.ViewOf(who) == nil, Unlimited: policyLines == ""}
	return a.evaluate(rights, r)
}

func TestLoginThatCouldChangeSomethingAloneIsRefused(t *testing.T) {
	read, asks := usual.FormatReadPolicy(), usual.FormatRosterPolicy()
	propose := read + usual.FormatProposePolicy()
	unbound := strings.Replace(propose, ", roster: approvals", "", 1)
	line := func(keys string) string { return "- {operators: bot, targets: '*', " + keys + "}\n" }
	for name, tt := range map[string]struct{ operator, policy, roster, want string }{
		"no policy":                {want: "has no policy"},
		"all methods":              {policy: line("methods: '*'"), roster: asks, want: "administrative rights"},
		"an administrator":         {policy: line("methods: '@admin'"), roster: asks, want: "administrative rights"},
		"an action":                {policy: read + line("methods: 'cert.*'"), want: "cert.reject, cert.revoke, cert.sign"},
		"an action on one machine": {policy: "- {operators: bot, methods: overlord.maintenance, targets: a}", want: "overlord.maintenance"},
		"changes without a roster": {policy: unbound, want: "change machines without approval"},
		"changes for a leaver":     {policy: unbound, roster: asks, want: `add "roster: approvals" to that line`},
		"changes outside a roster": {operator: "other", policy: "- {operators: '*', methods: 'file.*', targets: a}", roster: asks, want: "policy line 1"},
		"a site's change":          {policy: read + line("methods: 'site.*'"), want: "site.deploy"},
		"a plugin":                 {policy: line("methods: check.run"), want: "check.run"},
		"any file":                 {policy: line("methods: log.tail"), want: "read any file"},
		"a line for everybody": {policy: propose, roster: asks + "- {operators: '*', methods: '*', targets: " +
			"'dev*'}", want: "change machines without approval"},
		"a condition":  {policy: propose, roster: line("methods: service.restart, when: 'args.name == \"a\"'"), want: "service.restart"},
		"an emergency": {policy: propose, roster: asks + line("methods: '*', emergency: true"), want: "change machines without approval"},
		"no approvers": {policy: propose, roster: asks + "- {teams: ops, methods: '*', targets: '*', " +
			"approvals: 1}", want: "accepts approvals from"},
		"a named approver": {policy: propose, roster: "- {teams: ops, methods: '*', targets: '*', " +
			"approvals: 1, approvers: bot}", want: "accepts approvals from"},
		"a keeper":   {operator: "safe", policy: read, roster: asks, want: "keeper"},
		"one method": {operator: "bot.only.test.ping", policy: read, want: "without --only"},
	} {
		a := &Access{Operator: "bot"}
		if tt.operator != "" {
			a.Operator = tt.operator
		}
		err := evaluateLines(a, tt.policy, tt.roster)
		if _, isUnsafe := errors.AsType[UnsafeError](err); !isUnsafe || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v; want a refusal with %q", name, err, tt.want)
		}
	}
}

func TestLinesOfSetupAreSafeAndComplete(t *testing.T) {
	reader, proposer := &Access{Operator: "bot", hasSubs: true}, &Access{Operator: "bot", hasSubs: true}
	err := errors.Join(evaluateLines(reader, usual.FormatReadPolicy()+usual.FormatProposePolicy(), ""),
		evaluateLines(proposer, usual.FormatReadPolicy()+usual.FormatProposePolicy(), usual.FormatRosterPolicy()))
	if err != nil || reader.Warnings != nil || proposer.Warnings != nil {
		t.Fatalf("got %v with the warnings %q and %q", err, reader.Warnings, proposer.Warnings)
	}

	want := append(strings.Fields(strings.ReplaceAll(readMethods, ",", " ")), "package.pending")
	slices.Sort(want)
	slices.Sort(reader.Reads)
	if !slices.Equal(reader.Reads, want) || len(reader.Proposes) > 0 {
		t.Errorf("without a roster it reads %q and proposes %q; want only to read %q", reader.Reads, reader.Proposes, want)
	}
	for method, want := range map[string]string{
		"disk.usage": "read", "package.upgrade": "propose", "log.tail": "propose", "network.resolve": "propose",
		"terminal.open": "none", "agent.adopt": "none", "site.show": "none",
	} {
		if got := proposer.findUse(method); got != want {
			t.Errorf("the tool for %s is %s; want %s", method, got, want)
		}
	}
}

func TestWideReadingIsAcceptedButNoToolSendsDataOut(t *testing.T) {
	a := &Access{Operator: "bot"}
	err := evaluateLines(a, `- {operators: bot, methods: "@read-only,site.show", read: facts, targets: "*"}
- {operators: bot, methods: log.tail, targets: "*", when: 'args.path == "/var/log/a"'}`, "")
	if err != nil || len(a.Warnings) != 1 || !strings.Contains(a.Warnings[0], "network.resolve") {
		t.Fatalf("got %v with the warnings %q; want one about network.resolve", err, a.Warnings)
	}
	for method, want := range map[string]string{"network.resolve": "none", "time.offset": "none", "log.tail": "read", "site.show": "read"} {
		if got := a.findUse(method); got != want {
			t.Errorf("the tool for %s is %s; want %s", method, got, want)
		}
	}
}

func TestLinesOfSetupGiveTheKeepersNoWarning(t *testing.T) {
	first := rt.First(roster.DigestOf(nil), "{teams: ops, methods: '*', targets: '*'}", "bot")
	r := rt.Must(roster.Parse(roster.SetKey(first.Text, "policy", "\n"+usual.FormatRosterPolicy())))
	if ways := r.Policy.FindWaysAround(builtin.Complete(nil), []string{"web1"}); ways != nil {
		t.Errorf("the roster gets the warnings %q", ways)
	}
}

func TestPeopleKeepEveryRightInTheFirstPolicy(t *testing.T) {
	p := rt.Must(policy.Parse([]byte(strings.Replace(PeoplePolicy, "PEOPLE", "alice", 1))))
	for _, action := range policy.Actions() {
		for _, right := range append(action.Rights(), "command.run") {
			if !p.Allow(policy.Subject{Name: "alice"}, right, policy.Anywhere) {
				t.Errorf("alice loses %s", right)
			}
		}
	}
}

func TestRightToReadOthersJobsGetsAWarning(t *testing.T) {
	for _, keys := range []string{"read: 'facts,jobs'", "read: '*'"} {
		a := &Access{Operator: "bot"}
		err := evaluateLines(a, "- {operators: bot, targets: 'web*', "+keys+"}", "")
		if err != nil || len(a.Warnings) != 1 || !strings.Contains(a.Warnings[0], "other people's jobs") {
			t.Errorf("%s: got %v with the warnings %q", keys, err, a.Warnings)
		}
	}
}

func TestPeopleKeepReadingBesideTheAssistant(t *testing.T) {
	p := rt.Must(policy.Parse([]byte(strings.Replace(PeoplePolicy, "PEOPLE", "alice", 1) + usual.FormatReadPolicy())))
	if !p.ViewOf(policy.Subject{Name: "alice"}).HasAll(policy.Everything) {
		t.Errorf("alice cannot read everything with %s", PeoplePolicy)
	}
}
