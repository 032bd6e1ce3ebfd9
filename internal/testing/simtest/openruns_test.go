package simtest

import (
	"regexp"
	"testing"
)

func TestResultsOfARunAreReadWhileItAwaitsAMachine(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", `
- {operators: ann, read: outputs, targets: '*'}
- {operators: bob, read: jobs, targets: '*'}
- {operators: eve, read: outputs, targets: m01}`)
		s.start(1)
		s.away("m02")
		ann, bob, eve := s.login("ann"), s.login("bob"), s.login("eve")
		failRun := func(name, flags string) (job string) {
			s.root.do("schedule set "+name+" m01,m02 --every "+period.String()+flags+" --shell --", "echo $((6*7))nd; exit 1")
			s.passToMultiple(period)
			events := s.root.sees("events -o jsonl", "schedule-"+name).word()
			return regexp.MustCompile(`schedule-` + name + `.*job results ([0-9a-f-]+)`).FindStringSubmatch(events)[1]
		}

		job := failRun("public", "")
		s.root.sees("job results "+job, "42nd").exits(3).tells("m02")
		ann.try("job results " + job).prints("42nd")
		bob.ends(1, "job results "+job).lacks("42nd").tells("outputs")
		eve.ends(1, "job results "+job).tells("no job")
		for _, verb := range []string{"job cancel ", "job watch ", "audit redact "} {
			s.root.ends(1, verb+job).tells("no job " + job + " yet")
		}

		job = failRun("secret", " --private")
		s.root.sees("job results "+job, "42nd")
		ann.ends(3, "job results "+job).lacks("42nd")
	})
}
