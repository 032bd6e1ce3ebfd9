package simtest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"mvdan.cc/sh/v3/shell"
)

// follow runs the line at the end of a refusal.
func (u *user) follow(refused *command) *command {
	u.site.t.Helper()
	_, line, _ := strings.Cut(refused.exits(2).err.String(), "use: dominion ")
	words, err := shell.Fields(line, func(string) string { return "" })
	noError(u.site.t, err)
	return u.do("", words...)
}

func TestCommandLineRunsAsOverSSHOrIsCorrected(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		s.write("a.lock", "")
		s.write("b.lock", "")
		s.root.do("run m01 --", "echo a b | wc -w").prints("m01: 2")
		s.root.do("run m01", "cd /usr && pwd").prints("m01: /usr")
		s.root.do("run m01", `test "$PWD" -ef "$HOME" || ! cd`)

		s.root.follow(s.root.try("run m01 -- nice ls", s.path("*.lock"))).prints("a.lock", "b.lock")
		s.root.follow(s.root.try("run m01 -- ls", s.path("{a,b}.lock"))).prints("a.lock", "b.lock")
		s.root.follow(s.root.try("run m01 --dir /usr --", "[[ -d bin ]] && echo yes")).prints("m01: yes")
		s.root.follow(s.root.try("run m01 -x low* echo", "a  b", "|", "wc")).prints("1", "2", "5")
		s.root.follow(s.root.try("run m01 -- X=1 printenv X").neverTells("--force")).prints("m01: 1")

		s.root.ends(2, "run m01 -- echo a ; b").tells("add --force before the --")
		s.root.do("run m01 --force -- echo a ; b").prints("m01: a ; b")
	})
}

func TestCommandsOfScriptsAndStepsGetAnHour(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		slow := s.slowLedger("slow", 90*time.Second)
		s.root.do("run m01 -q --shell --", slow.Line)
		s.root.do("job show " + s.findNewestJob()).prints("1h")
		s.root.do("steps " + s.write("slow.yaml", fmt.Sprintf("- run: %q\n", s.slowLedger("step", 90*time.Second).Line)) + " m01")
		slow.once(1)
	})
}

func TestAppendedTextIsAWholeLine(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		appendTo := "call m01 file.append " + s.path("conf")
		s.root.do(appendTo, "one no")
		s.root.do("steps " + s.write("add.yaml", "- {call: file.append, with: {path: "+s.path("conf")+", content: two}}") + " m01")
		s.root.do(appendTo, "content=@"+s.write("part", "thr"))
		s.root.try(appendTo, "four").exits(3).tells("once=true", "exact=true")
		s.wantFile("conf", "one no\ntwo\nthr")

		s.root.do(appendTo, "ee", "--exact")
		s.root.do(appendTo, "--once", "true", "--content", "four")
		s.wantFile("conf", "one no\ntwo\nthree\nfour\n")
	})
}

func TestCopyTakesSeveralSourcesAsCpDoes(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		for _, dir := range []string{"from", "from/a", "to"} {
			s.makeDir(dir)
		}
		for _, name := range []string{"from/a/x", "from/a.conf", "from/old.log", "b.conf", "a.conf", "to/own"} {
			s.write(name, name)
		}
		before, _ := os.Stat(s.path("to"))

		line := fmt.Sprintf("copy b.conf from/a from/a.conf from/old.log m01:%s --exclude-files *.log --owner %d:%d",
			s.path("to"), os.Getuid(), os.Getgid())
		s.root.do(line).prints("changed: true")
		s.root.do(line).prints("changed: false")
		for name, content := range map[string]string{
			"to/a/x": "from/a/x", "to/a.conf": "from/a.conf", "to/b.conf": "b.conf", "to/own": "to/own",
		} {
			s.wantFile(name, content)
		}
		after, _ := os.Stat(s.path("to"))
		if entries, _ := os.ReadDir(s.path("to")); len(entries) != 4 || after.Mode() != before.Mode() {
			t.Errorf("the directory has %v and the mode %v; it had %v", entries, after.Mode(), before.Mode())
		}

		to := " m01:" + s.path("to/")
		s.root.ends(2, "copy a.conf from/a.conf"+to).tells("same name")
		s.root.ends(2, "copy a.conf b.conf --delete --yes"+to).tells("one source")
		s.root.ends(2, "copy --owner a.conf b.conf"+to).tells("--owner=true")
		s.root.do("copy --owner=true a.conf b.conf" + to)
	})
}

func TestLimitOrOneNameConfirmsAnOrder(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.config.Guard = 1
		s.start(2)
		remove := " file.remove " + s.path("gone")
		s.root.ends(2, "run m* -- true").tells("add --max-machines 2")
		s.root.ends(2, "call m*"+remove).tells("Removes", "add --max-machines 2")
		s.root.ends(2, "call *01"+remove).tells("add --max-machines 1")
		s.root.ends(2, "call m01 process.match no-such-program").tells("signal", "add --max-machines 1")

		s.root.do("run m* --max-machines 400 -- true")
		s.root.do("call m* --max-machines 2" + remove)
		s.root.do("call m01" + remove)
		s.root.ends(1, "call m* --max-machines 1"+remove).tells("more than the limit of 1")
	})
}

func TestQuietRolloutPrintsNothingAndItsLastStageIsChecked(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		last := s.startAgents(2)[1]
		if c := s.root.do("run m* --canary 1 -q -- true").silent(); c.err.String() != "" {
			t.Errorf("a healthy rollout says something: %s", c)
		}

		change := s.slowLedger("change", time.Minute)
		c := s.root.start("run m* --canary 1 --shell --", change.Line)
		s.bubble.Pass(100 * time.Second)
		last.failService("web.service")
		c.exits(3).tells("m02: ran, but then web.service failed")
		change.once(2)
	})
}

func TestWaitingJobIsNamedOnlyIfItCanChangeTheSameItem(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		s.away("m02")
		s.root.do("call m02 file.write --wait-for 1h --async " + s.path("conf") + " old")

		const note = "still waits for m02"
		s.root.do("run m* --connected -- true").neverTells(note)
		s.root.ends(3, "call m* file.write "+s.path("other")+" new").neverTells(note)
		s.root.ends(3, "call m02 service.reload nginx").neverTells(note)
		s.root.ends(3, "copy "+s.write("source", "new")+" m*:"+s.path("conf")).tells(note)
		s.root.ends(3, "run m* -- true").tells(note)
	})
}

func TestSchedulePausesOnAMachineThatHasLeftItsTarget(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(2)
		s.root.do("label set m* env=staging")
		s.root.do("group set staging * --dynamic --where", `labels.env == "staging"`)
		s.root.do("schedule set wipe @staging --every 1m --", "echo >>"+s.path("ran-$DOMINION_MACHINE"))
		countRuns := func(machine string) int {
			lines, _ := os.ReadFile(s.path("ran-" + machine))
			return len(lines)
		}
		wantRuns := func(when string, runsOnSecond bool) {
			t.Helper()
			s.bubble.Settle()
			first, second := countRuns("m01"), countRuns("m02")
			s.bubble.Pass(3 * time.Minute)
			if countRuns("m01") == first || (countRuns("m02") > second) != runsOnSecond {
				t.Errorf("%s: m01 has run %d times, and m02 %d times", when, countRuns("m01")-first, countRuns("m02")-second)
			}
		}

		wantRuns("at first", true)
		s.root.do("label set m02 env=prod").tells("wipe is paused on m02")
		wantRuns("after the promotion", false)
		s.restart()
		wantRuns("after a restart", false)
		s.root.do("label set m02 env=staging")
		wantRuns("after the return", true)
		s.root.do("label remove m02 env")
		wantRuns("without the label", false)
		s.root.do("label set m01 env=prod").tells("wipe is paused on m[01-02]")
		s.root.try("status").prints("paused on m[01-02]")
	})
}

func TestSchedulePausesWhenTheLastLabelOfItsKeyIsRemoved(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(1)
		s.root.do("label set m01 solo=y")
		s.root.do("schedule set wipe * --every 1m --where", `labels.solo == "y"`, "--", "echo >>"+s.path("ran"))
		s.root.do("label remove m01 solo").tells("wipe is paused on m01")
		s.bubble.Pass(3 * time.Minute)
		s.wantFile("ran", "")
	})
}

func TestCronScheduleStartsAtMostAnHourLate(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(0)
		s.away("m01")
		const set = "schedule set x m01 --zone UTC --cron @yearly --dry-run "
		s.root.do(set + "-- true").prints("1h")
		s.root.do(set + "--within 5h -- true").prints("5h")
		s.root.do(set + "package.upgrade").lacks("within")
		s.root.ends(2, "schedule set x m01 --every 1h --diff -- true").tells("--dry-run")
		s.root.do("schedule list -o jsonl").silent()
	})
}

func TestUnknownInventoryIsNoPlainNo(t *testing.T) {
	simulate(t, func(_ *testing.T, s *site) {
		s.start(2)
		s.root.do("label set m01 env=prod")
		const isOld = `pkg("openssl") < "3"`
		s.root.try("call m* test.ping --where", isOld).exits(3).tells("inventory")
		s.root.try("call m* test.ping --where", `name == "m01" || `+isOld).exits(3).prints("m01").tells("m02")
		s.root.do("call m* test.ping --where", `labels.env == "prod" && (name == "m01" || `+isOld+")")
	})
}
