//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/testing/fleettest/night"
)

// slurmNodeScript gives a machine stand-ins for Slurm, in which slurmd is the program $0, and then what a new boot gets
// from the example's node script. The file /srv/reason has the reason of a drain.
const slurmNodeScript = `cat >/usr/bin/sinfo <<'END'
#!/bin/sh
case $* in
*%E) cat /srv/reason 2>/dev/null || echo none ;;
*%T) if [ -e /srv/reason ]; then echo drained; else echo idle; fi ;;
*state=drain*) echo re-image >/srv/reason ;;
*state=resume) rm /srv/reason ;;
esac
END
chmod +x /usr/bin/sinfo; ln -sf sinfo /usr/bin/scontrol; cd /etc/systemd/system
printf '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecCondition=%s\nExecStart=true\n' "$0" >slurmd.service
ln -sf ../slurmd.service multi-user.target.wants/; rm -f ./*.wants/slurm-resume*
/srv/70-slurm-resume | DESTDIR= sh -e`

// A slurmd that does not start is no failed service, so only the example's own unit can stop the rollout.
func TestFleetSlurmExampleStopsIfANodeDoesNotResume(t *testing.T) {
	t.Parallel()
	f := newDebianFleet(t, "bookworm", 2)
	f.server.Copy("../../../examples/steps/slurm-reimage.yaml", "reimage.yaml")
	canary := f.machines[0]
	canary.Copy("../../../examples/nodescripts/optional/70-slurm-resume", "70-slurm-resume")
	reimage := func(target, count, slurmd string) string {
		inBox(canary, slurmNodeScript, slurmd)
		finish := f.startCommand("steps", "/srv/reimage.yaml", target, "--canary", "1", "--batch", "10",
			"--healthy-for", "3s", "--yes-count", count)
		f.bootAgain(canary)
		return finish()
	}

	for range night.Or(1, 2) { // The failure of the first boot must not excuse the second.
		f.says(reimage("m1,m2", "2", "false"), "ran, but then slurm-resume@", "1 failed and 1 skipped", "exit status 3")
	}
	f.says(reimage("m1", "1", "true"), "back: true", "exit status 0")
	f.says(inBox(canary, "sinfo %T"), "idle")
}
