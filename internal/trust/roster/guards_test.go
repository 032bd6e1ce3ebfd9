package roster_test

import (
	"fmt"
	"strings"
	"testing"

	"dominion/internal/trust/policy"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
	"dominion/internal/work/builtin"
)

const monitor = "nagios.only.check.run"

// listWarnings returns what roster status prints about the lines of a roster.
func listWarnings(v *roster.Version) string {
	schemas := builtin.Complete(nil)
	return strings.Join(append(v.FindWaysAround(schemas, []string{"db1"}), v.Policy.Unknown(schemas, nil)...), "\n")
}

func checkWarning(t *testing.T, v *roster.Version, about, want string) {
	t.Helper()
	if got := listWarnings(v); !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("%s warns of %q; want %q", about, got, want)
	}
}

func TestUnexpectedApproverIsNamedButStillCounts(t *testing.T) {
	for _, tt := range []struct {
		approvers, person, warning string
		counts, isRefused          bool
	}{
		{"", monitor, "approvals from the limited login " + monitor, true, true},
		{"approvers: 'ops," + monitor + "'", monitor, "approvals from the limited login " + monitor, true, false},
		{"approvers: ops", monitor, "", false, false},
		{"", "ci", "also accepts approvals from ci", true, true},
		{"approvers: 'ops,ci'", "ci", "", true, false},
	} {
		line := fmt.Sprintf("{teams: ops, methods: '*', targets: '*', approvals: 1, %s}", tt.approvers)
		v := rt.First(roster.DigestOf(nil), line, tt.person)
		checkWarning(t, v, line, tt.warning)
		if got := allows(v, vouch(v, roster.Order, "alice "+tt.person), "db1 command.run"); got != tt.counts {
			t.Errorf("%s: the approval of %s counts: %t", line, tt.person, got)
		}
		otherLine := rt.First(roster.DigestOf(nil), "{teams: ops, methods: '*', targets: '*'}", tt.person)
		withoutPerson := rt.First(roster.DigestOf(nil), strings.Replace(line, ","+tt.person, "", 1))
		for _, previous := range []*roster.Version{otherLine, withoutPerson} {
			if err := policy.CheckApprovers(v.Policy, previous.Policy); (err != nil) != tt.isRefused {
				t.Errorf("CheckApprovers(%s) = %v; want it refused: %t", line, err, tt.isRefused)
			}
		}
		if err := policy.CheckApprovers(withoutPerson.Policy, v.Policy); err != nil {
			t.Errorf("with %s, the removal of %s is refused: %v", line, tt.person, err)
		}
	}
}

func TestListedChecksAreNotCalledRoot(t *testing.T) {
	for condition, want := range map[string]string{
		`[args.plugin] + args.args in [["check_load", "-w", "4"], ["check_disk"]]`: "",
		`args.plugin == "check_load" && args.args == []`:                           "",
		`args.plugin == "check_load"`:                                              "become root",
		`[args.plugin] + args.args in [["check_load"]] || count == 1`:              "become root",
	} {
		line := fmt.Sprintf("{operators: %s, methods: check.run, targets: '*', when: '%s'}", monitor, condition)
		checkWarning(t, rt.First(roster.DigestOf(nil), line, monitor), condition, want)
	}
}

func TestDryRunThatReadsFilesOrRunsProgramsIsNoFence(t *testing.T) {
	for _, tt := range [][3]string{
		{"file.*", "args.dry_run", "a dry run of file.append shows any text file"},
		{"copy.put", `args.dry_run || args.path == "/etc/motd"`, "a dry run of copy.put shows any text file"},
		{"*", "args.dry_run", "a dry run of module.install runs the given program as root"},
		{"file.write", `args.dry_run && args.path in ["/etc/motd"]`, ""},
		{"package.*,service.*", "args.dry_run", ""},
	} {
		line := fmt.Sprintf("{operators: bob, methods: '%s', targets: '*', when: '%s', approvals: 1}", tt[0], tt[1])
		checkWarning(t, rt.First(roster.DigestOf(nil), line), line, tt[2])
	}
}
