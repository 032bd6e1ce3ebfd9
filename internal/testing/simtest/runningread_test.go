package simtest

import (
	"os"
	"testing"
	"time"
)

// startReaders starts a tree in which bob may call anything on the members of web: m1, far1 below a site, and kept.
func startReaders(top *site) (bob *user) {
	top.config.Policy = top.write("policy.yaml", `- {operators: bob, methods: "*", targets: "@web"}`)
	east, _ := startLiveTree(top)
	east.enrol("far1")
	top.enrol("m1")
	top.enrol("kept")
	top.root.do("label set m1,far1,kept role=web")
	top.root.do("group set web * --dynamic --where", `labels.role=="web"`)
	top.write("app.log", "")
	return top.login("bob")
}

// appendToLog writes a line, and gives those who follow the log the time to read it.
func (s *site) appendToLog(line string) {
	f, err := os.OpenFile(s.path("app.log"), os.O_WRONLY|os.O_APPEND, 0)
	noError(s.t, err)
	defer f.Close()
	_, err = f.WriteString(line + "\n")
	noError(s.t, err)
	time.Sleep(2 * time.Second)
}

func TestRunningReadStopsWithItsRight(t *testing.T) {
	changes := map[string]func(*site){
		"policy": func(s *site) { s.setPolicy(`- {operators: bob, methods: "*", targets: kept}`) },
		"label":  func(s *site) { s.root.do("label set m1,far1 role=db") },
	}
	for name, withdraw := range changes {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, top *site) {
				bob := startReaders(top)
				log := top.path("app.log")
				list := top.write("steps.yaml", "- {call: log.tail, with: {path: "+log+", follow: 30s}}\n")
				follow := func(machine string) *command {
					return bob.start("call --live " + machine + " log.tail " + log + " follow=30s")
				}
				stopped := []*command{follow("m1"), follow("far1")}
				steps := bob.start("steps " + list + " m1,far1")
				kept := follow("kept")
				top.appendToLog("while allowed")

				withdraw(top)
				top.bubble.Settle()
				top.appendToLog("afterwards")
				for _, c := range stopped {
					c.exits(3).tells("while allowed", "the policy no longer lets").neverTells("afterwards", "never started")
				}
				steps.exits(3).prints("while allowed").lacks("afterwards")
				kept.exits(0).tells("afterwards")
			})
		})
	}
}

func TestRunningReadOutlastsTheStartOfAMaintenance(t *testing.T) {
	simulate(t, func(_ *testing.T, top *site) {
		bob := startReaders(top)
		read := bob.start("call --live m1,far1 log.tail " + top.path("app.log") + " follow=30s")
		top.appendToLog("before")

		top.root.do("maintenance set m1,far1 --for 1h")
		top.appendToLog("afterwards")
		read.exits(0).tells("m1: afterwards", "far1: afterwards")
	})
}
