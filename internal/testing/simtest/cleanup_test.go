package simtest

import (
	"fmt"
	"regexp"
	"testing"
	"time"
)

// awaitStepsStopped waits until agents have been told of a stop that is final, or of one that is not.
func (s *site) awaitStepsStopped(isFinal bool, agents ...*agent) {
	s.t.Helper()
	for _, agent := range agents {
		agent.awaitSaid("steps told to stop", fmt.Sprint(`"final":`, isFinal))
	}
}

func TestFreezeUndrainsAndRevocationAlerts(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		const allowed = "- {operators: bob, methods: 'command.*', targets: '*'"
		s.config.Policy = s.write("policy.yaml", allowed+"}")
		s.config.Autosign[0].Names = "*"
		s.enableHooks()
		s.start(0)
		var agents []*agent
		for i := range 6 {
			agents = append(agents, s.minion(fmt.Sprint("web", i+1)))
		}
		s.Await(6)
		bob, awaitAlert := s.login("bob"), s.addWebhook()

		frozen := s.writePatchFile("frozen")
		bob.do("schedule set frozen web* --every 10s --steps " + frozen.path)
		frozen.awaitPatching(6)
		begins := time.Now().Add(6 * time.Second).Format(time.RFC3339)
		s.setPolicy(allowed + `, when: 'now < timestamp("` + begins + `")'}`)
		s.awaitStepsStopped(false, agents...)
		frozen.patch.Release()
		s.Until("all are undrained", func() bool { return len(frozen.undrain.Runs()) == 6 })
		frozen.undrain.once(6)
		frozen.check.once(0)
		bob.do("schedule stop frozen")

		s.setPolicy(allowed + "}")
		revoked := s.writePatchFile("revoked")
		s.passToMultiple(10 * time.Second) // An overlord awaits no machine for a slot within 4 s of the signature.
		bob.do("schedule set revoked web* --every 10s --steps " + revoked.path)
		revoked.awaitPatching(6)
		s.root.do("events").lacks("cleanup")
		s.root.do("maintenance web1 --for 1h").
			prints("the run of schedule revoked on web1", "only the cleanup steps (always) run")
		s.root.do("cert revoke operator/bob").prints("NO CLEANUP", "the run of schedule revoked on web[1-6]")
		s.awaitStepsStopped(true, agents...)
		revoked.patch.Release()
		for i := range 6 {
			awaitAlert(fmt.Sprint("dominion events close web", i+1))
		}
		awaitAlert("cleanup is missing: step 4 (undrain) of job")
		awaitAlert("cleanup steps (always) have not completed on web[1-6]")
		revoked.undrain.once(0)

		s.Kill()
		s.Up()
		s.Await(6)
		s.root.ends(3, "status --strict").prints("cleanup steps (always) have not completed on web[1-6]")
		s.root.do("steps " + revoked.path + " web[2-6]")
		s.awaitMissingCleanup("web1")
		advice := regexp.MustCompile(`events close web1 \S+`).FindString(s.root.do("events --open").out.String())
		s.root.do(advice).prints("dominion.cleanup-")
		s.awaitMissingCleanup("")
		s.root.do("audit list --machine web1").prints("events.close")
	})
}

func TestMissingCleanupOutlastsASnapshotOfTheOverlord(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.start(1)
		revert := s.snapshotOverlord()
		h := s.beginHeldSteps("m01")
		s.root.do("maintenance --here --for 1h --state " + s.path("m01"))
		h.first.Release()
		s.root.ends(3, "job watch "+h.job).prints("NO CLEANUP")
		s.root.sees("audit list", "cleanup.missing")
		s.root.do("group set some m01") // This returns when the machine has all notes.

		revert()
		s.root.do("recover --confirm")
		s.awaitMissingCleanup("m01")
		s.root.do("events close m01")
		s.awaitMissingCleanup("")
	})
}
