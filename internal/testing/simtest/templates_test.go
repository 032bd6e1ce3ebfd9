package simtest

import (
	"os"
	"testing"
	"time"

	"dominion/internal/minion"
)

// The machines of these tests share a disk, so a dry run shows what each would get.

func TestTemplateSeesTheWholeTreeOrFails(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		east := startTwoSites(s)
		s.write("list", `{{ range machines .vars.of }}{{ .name }}={{ .facts.site.tier }} {{ end }}`)
		s.write("own", `{{ .labels.env | default "none" }} {{ .vars.x }}`)
		s.write("vars.yaml", "all: {x: general}\ngroups: {eastern: {x: eastern}}")
		to := s.path("copied")
		list := "copy list web1:" + to + " --template --var of="
		own := "copy own web[1-3]:" + to + " --template --vars vars.yaml"

		s.root.do("maintenance set web3 --for 1h")
		s.root.do(list + "web*").neverTells("web3")
		s.wantFile("copied", "web1=gold web2=gold web3=iron web4=gold ")
		s.root.do(list + "@prod,@western")
		s.wantFile("copied", "web2=gold web4=gold ")
		s.root.do(own + " --render out")
		s.wantFile("out/web1"+to, "none general")
		s.wantFile("out/web2"+to, "prod eastern")
		s.wantFile("out/web3"+to, "none general")

		s.silence(east)
		for _, of := range []string{"web*", "@western", "@fast"} {
			s.root.ends(2, list+of).tells("list:1: for web1:", "machines may be missing, because east did not answer")
		}
		s.root.ends(2, list+"web2").tells(".facts of web2 is unknown, because its sub-overlord east did not answer")
		s.root.ends(2, own).tells("own:1: for web2: .labels is unknown")
		s.wantFile("copied", "web2=gold web4=gold ")
		s.root.do(list + "web1,web4")
		s.wantFile("copied", "web1=gold web4=gold ")
	})
}

func TestTemplateFailsIfRightsMayHideAValue(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.config.Policy = s.write("policy.yaml", "- {operators: bob, methods: copy.put, targets: 'm0[1-2]'}\n"+
			"- {operators: bob, read: facts, targets: m01}")
		s.start(3)
		s.root.do("group set seen m01,m02")
		s.root.do("group set wider m02,m03")
		s.root.do("group set foreign m03")
		s.root.do("label set m0* env=prod")
		bob, to := s.login("bob"), s.path("copied")
		s.write("list", `{{ range machines .vars.of }}{{ .name }} {{ end }}`)
		s.write("own", `{{ .labels.env | default "test" }} {{ .vars.x }}`)
		s.write("vars.yaml", "all: {x: 1}\ngroups: {foreign: {x: 2}}\nmachines: {m03: {x: 3}}")
		list := "copy list m01:" + to + " --template --var of="

		bob.do(list + "@seen")
		s.wantFile("copied", "m01 m02 ")
		for _, of := range []string{"@wider", "m0*", "@seen,nosuch*"} {
			bob.ends(2, list+of).tells("your rights may hide some of these machines").neverTells("m03")
		}
		bob.ends(2, list+"m02,m03").tells("no machine is named m03")

		bob.ends(2, "copy own @seen:"+to+" --template --vars vars.yaml").tells("for m02: .labels is unknown")
		s.wantFile("copied", "m01 m02 ")
		bob.do("copy own m01:" + to + " --template --vars vars.yaml").neverTells("mistake")
		s.wantFile("copied", "prod 1")
	})
}

func TestFactWithANewlineChangesNoOtherMachinesFile(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.enrolWith("web1", "gold", "")
		s.write("tiers", `{{ range machines "web*" }}{{ .facts.site.tier | default "none" }};{{ end }}`)
		s.write("names", `{{ range machines "web*" }}{{ .name }} {{ ne .facts.os "" }};{{ end }}`)
		tiers := "copy tiers m01:" + s.path("copied") + " --template"
		s.root.do(tiers)

		for _, tier := range []string{"gold\nserver evil", `gold"`} {
			s.write("web1.facts/tier", tier)
			s.root.do("call web1 facts.all")
			time.Sleep(time.Minute)
			s.root.ends(2, tiers).tells("tiers:1: for m01: .facts.site.tier of web1 contains").neverTells("evil")
			s.wantFile("copied", "gold;")
			s.root.do("copy names m01:" + s.path("other") + " --template")
			s.wantFile("other", "web1 true;")
		}
	})
}

func TestOwnFileWaitsForItsMachineAndIsRerun(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		low := s.sub("low")
		low.away("low-1")
		s.bubble.Settle()
		s.write("own", "{{ .name }} {{ .vars.v }}")
		order := "copy own m01,low-1:" + s.path("copied") + " --template --async --var v="

		job := s.root.do(order + "1 --wait-for 1h").word()
		s.bubble.Settle()
		s.wantFile("copied", "m01 1")
		s.restart()
		low.restart()
		away := low.minionWith("low-1", minion.Config{})
		s.root.do("job watch " + job)
		s.wantFile("copied", "low-1 1")

		away.stop()
		job = s.root.do(order + "2 --batch 1 --ignore-unreachable").word()
		s.root.ends(3, "job watch "+job)
		s.wantFile("copied", "m01 2")
		low.minion("low-1")
		s.root.sees("ping low-1", "alive")
		s.root.ends(2, "copy own *:"+s.path("copied")+" --rerun "+job).tells("also had manifests")
		s.write("plain", "{{ .name }} {{ .vars.v | default 0 }}")
		s.root.ends(2, "copy plain *:"+s.path("copied")+" --template --rerun "+job).tells("also had vars.v")
		s.root.do("copy own *:" + s.path("copied") + " --template --var v=2 --rerun " + job).neverTells("mistake")
		s.wantFile("copied", "low-1 2")
	})
}

func TestOlderOwnFileDoesNotUndoANewerOne(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(2)
		s.write("own", "{{ .name }} {{ .vars.v }}")
		to := ":" + s.path("copied") + " --template --var v="
		older := s.root.do("copy own m0*" + to + "old --batch 1 --confirm --async").word()
		time.Sleep(time.Second)
		s.root.do("copy own m02" + to + "new")
		s.root.do("job resume " + older)
		s.root.ends(3, "job watch "+older).tells("would undo the newer job")
		s.wantFile("copied", "m02 new")
	})
}

func TestStepsWithTemplatesGoOnFromTheFailedStep(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		s.write("own.tmpl", "{{ .name }} {{ .vars.v | default 0 }}")
		first, second := s.makeDir("first"), s.path("second")
		s.write("steps.yaml", "- {copy: own.tmpl, to: "+first+"/, template: true}\n"+
			"- {copy: own.tmpl, to: "+second+"/, template: true}")
		job := s.root.do("steps steps.yaml m01 --var v=1 --async").word()
		s.root.ends(3, "job watch "+job)
		s.wantFile("first/own", "m01 1")

		noError(t, os.Remove(s.path("first/own")))
		s.makeDir("second")
		s.root.ends(2, "job rerun "+job+" --steps steps.yaml").tells("also had --var v")
		s.root.ends(2, "steps steps.yaml m01 --rerun "+job).tells("also had --var v")
		s.root.ends(2, "job rerun "+job+" --steps steps.yaml --from-failed")
		s.root.do("job rerun " + job + " --steps steps.yaml --from-failed --var v=1").tells("from step 2")
		s.wantFile("first/own", "")
		s.wantFile("second/own", "m01 1")
	})
}

func TestRerunOfAPrivateTemplateKeepsItsVariablesAndItsMode(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		noError(t, os.Chmod(s.write("own", "{{ .vars.v | default 0 }}"), 0o644))
		to := s.path("later/copied")
		s.write("steps.yaml", "- {copy: own, to: "+to+", template: true}")
		job := s.root.do("steps steps.yaml m01 --var v=1 --private --async").word()
		s.root.ends(3, "job watch "+job)

		s.makeDir("later")
		s.root.ends(2, "job rerun "+job+" --steps steps.yaml").tells("may have had --var")
		s.root.ends(2, "copy own m01:"+to+" --template --rerun "+job).tells("may have had --var")
		s.root.do("job rerun " + job + " --steps steps.yaml --var v=1")
		s.wantFile("later/copied", "1")
		if info, err := os.Stat(to); err != nil || info.Mode() != 0o600 {
			t.Errorf("the file is %v, %v; want the mode 0600", info, err)
		}
	})
}
