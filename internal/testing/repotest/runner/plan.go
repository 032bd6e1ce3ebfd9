package main

import (
	"regexp"
	"slices"
	"strings"
)

// matchAny returns a function that tests a text against several regular expressions.
func matchAny(expressions ...string) func(string) bool {
	return regexp.MustCompile(strings.Join(expressions, "|")).MatchString
}

// concurrentPackages have goroutines that share state, so make test-system runs them under the race detector.
// The tests of client run an overlord and its store inside their process.
var concurrentPackages = []string{
	"blob", "client", "internal/work/job", "internal/minion", "internal/minion/candidate", "internal/work/journal",
	"internal/sys/process", "internal/wire/session", "internal/minion/agent", "internal/minion/events",
	"internal/minion/funcface", "internal/minion/gatherer", "internal/minion/identity", "internal/minion/monitor",
	"internal/minion/timetable", "internal/minion/upgrader", "internal/overlord/shared/delivery",
}

// isExemptFromRace matches the tests that even the night runs without the race detector.
var isExemptFromRace = matchAny(
	// These tests drive other processes.
	` TestFleet`, `/systemtest/`, `^internal/provision/boot/.* TestBoot`, `^packaging/`,
	// These packages start no goroutine, and their large inputs would take a quarter of an hour.
	`^internal/(text/mask|provision/nodefile)/`, `^internal/testing/repotest/\w+\.go`, `^target/`,
	// These tests hold whole fleets in one process, and the detector gets only one thread.
	`/simtest/`,
	// The detector would change what these tests count.
	`/cost_test\.go `,
)

// isHeavy matches the system tests that have dozens of processes, or a machine or a browser. At most one of them runs
// for each core. They begin first, so that no core waits for them at the end.
var isHeavy = matchAny(
	`^packaging/`, ` TestBoot`, ` TestFleetDemo`, `^internal/front/console/`, `^internal/testing/fleettest/survive`,
	`/systemtest/(years|waiting|tree|evil|random|wrongclock|ephemeralmonth|topologies)`, ` TestFleetAssistantsAnswers`,
	`/contracttest/`,
)

// nightParts divides all tests among the parts of make night. A test belongs to the first part that matches it.
// The Makefile lists the same names.
var nightParts = []struct {
	name    string
	matches func(string) bool
}{
	{"partners", matchAny(`/systemtest/partners_`)},
	{"manual", matchAny(`^packaging/manual_`)},
	{"distributions", matchAny(`^packaging/(selinux|neighbours)_`, `/systemtest/(emulated|image)_`)},
	{"packages", matchAny(`^packaging/`)},
	{"reimage", matchAny(`^internal/provision/boot/reimage`)},
	{"boot", matchAny(`^internal/provision/boot/`)},
	{"ephemeral", matchAny(`/systemtest/ephemeral`)},
	{"waiting", matchAny(`/systemtest/waiting`)},
	{"rights", matchAny(`/simtest/flatfleetrules_.* TestTreeGivesTheRights`)},
	{"restrictions", matchAny(`/simtest/flatfleetrules_`)},
	{"flatfleet", matchAny(`/simtest/flatfleet`)},
	{"restores", matchAny(`/simtest/restore`)},
	{"simulations", matchAny(`/simtest/`)},
	{"random", matchAny(`/systemtest/random`, `^internal/testing/fleettest/`)},
	{"upgrades", matchAny(`/systemtest/(upgrade|released)`, `^internal/(deploy/upgrade|testing/repotest)/`)},
	{"patching", matchAny(`/systemtest/(patch|reboot|ansible|inforce)`, `^internal/deploy/install/`)},
	{"time", matchAny(`/systemtest/(years|ends|time|wrongclock|schedules|operators|renewal|issuing)`)},
	{"backups", matchAny(`/systemtest/(backup|recover)`)},
	{"transfers", matchAny(`/systemtest/(copy|files|longlink|tunnel|terminal|longwork|evil|faults)`)},
	{"topologies", matchAny(`/systemtest/(topologies|networks|lockout|hosts|health)`)},
	{"thief", matchAny(`/systemtest/(thief|roster|approval)`)},
	{"trees", matchAny(`/systemtest/(tree|wholetree|sub|delegate|map|hungstore)`)},
	{"fleets", matchAny(`/systemtest/`)},
	{"contract", matchAny(`/contracttest/`)},
	{"modules", matchAny(`^internal/(modules|func|provision)/`)},
	{"overlord", matchAny(`^internal/overlord/`)},
	{"commands", matchAny(`^cmd/`, `^client/`, `^internal/(cli|front/console)/`)},
	{"libraries", matchAny(``)},
}

const partnersTarget = "night-partners"

// partnerTests match the tests of other parts that partnersTarget repeats with the newest programs. Tests inside a
// box, and those that need Debian's libraries for Python, would not use these programs.
var partnerTests = []string{
	// PostgreSQL
	`^internal/store/.* Test(Postgres|Standby|Copy)`, `^internal/overlord/server/backuparchive/backup_system`, `/systemtest/postgres_`,
	// Python
	` TestFleetPython`, `/systemtest/func(errors|modules)?_`, `^internal/func/(funcd|xmlrpc)/python`,
	`^internal/modules/site/python_`,
	// Ansible
	`/systemtest/ansible_`, `ReadsAsAnsibleDoes$`,
	// OpenSSH
	` TestFleetTunnels$`, ` TestFleetSSH`, `/streams_system.* TestSSHConfig`, `AgainstSSHKeygen$`, `WithOpenSSH$`,
}

var usesPartner = matchAny(partnerTests...)

// findNightPart returns the make target that runs a test at night, or "-".
func findNightPart(t test) string {
	if t.tier != benchTier && t.tier != soakTier {
		for _, part := range nightParts {
			if part.matches(t.String()) {
				return "night-" + part.name
			}
		}
	}
	return "-"
}

// isInNightPart reports whether findNightPart returns target. It first asks only that part, which rules out most tests.
func isInNightPart(t test, target string) bool {
	for _, part := range nightParts {
		if "night-"+part.name == target {
			return part.matches(t.String()) && findNightPart(t) == target
		}
	}
	return false
}

// A job is one process of a test binary. It runs one system test, or the unit tests of a package.
type job struct {
	binary
	tests []test
}

func (j job) isHeavy() bool { return j.tests[0].tier != unitTier && isHeavy(j.tests[0].String()) }

func (j job) title() string {
	title := j.dir
	if len(j.tests) == 1 {
		title += " " + j.tests[0].name
	}
	if j.race {
		title += " (race)"
	}
	return title
}

// chooseBinary returns the binary in which a make target runs a test, and whether it runs the test at all.
func chooseBinary(target string, t test) (binary, bool) {
	if target == partnersTarget && usesPartner(t.String()) {
		return binary{dir: t.dir()}, findNightPart(t) != "-" // The test's own part has the race detector.
	}
	isNight := target != string(systemTier)
	if isNight && !isInNightPart(t, target) {
		return binary{}, false
	}

	b := binary{dir: t.dir(), race: !isExemptFromRace(t.String())}
	if isNight {
		return b, true
	}
	b.race = b.race && slices.Contains(concurrentPackages, b.dir)
	return b, t.tier == systemTier || t.tier == unitTier && b.race
}

// planJobs returns the jobs of a make target, in the order in which they begin.
func planJobs(target string, tests []test) []job {
	var heavy, units, others []job
	for _, t := range tests {
		b, chosen := chooseBinary(target, t)
		switch {
		case !chosen:
		case t.tier == unitTier:
			units = addUnitTest(units, b, t)
		case isHeavy(t.String()):
			heavy = append(heavy, job{b, []test{t}})
		default:
			others = append(others, job{b, []test{t}})
		}
	}
	return slices.Concat(heavy, units, others)
}

func addUnitTest(jobs []job, b binary, t test) []job {
	i := slices.IndexFunc(jobs, func(j job) bool { return j.binary == b })
	if i < 0 {
		return append(jobs, job{b, []test{t}})
	}
	jobs[i].tests = append(jobs[i].tests, t)
	return jobs
}
