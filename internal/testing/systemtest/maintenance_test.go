//go:build system

package systemtest_test

import (
	"path/filepath"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

func TestFleetMachineRefusesChangesInItsOwnMaintenance(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	here := "maintenance --here --state " + filepath.Join(s.dir, "m01")
	s.root.do(here + " --for 1h --reason debugging").tellsNothing()
	s.root.shell().run("-c", `SUDO_USER=bob "$0" `+here+" --for 1s", s.binary).exits(0).tells("kept", "debugging")
	s.root.ends(3, "run m01 --during-maintenance -- true").tells("the machine itself refuses changes", "debugging")
	s.root.do("call m01 test.ping")
	s.root.sees("events --open", "dominion.maintenance")
	s.write("m01/maintenance", "{")
	s.root.ends(3, "run m01 -- true").tells("cannot be read")
	s.root.do(here + " --end")
	s.root.do("run m01 -- true")
	s.root.do(here + " --for 1s")
	s.root.sees("run m01 -- expr 6 * 7", "42")
}

func TestFleetMaintenanceLetsARunningCommandFinish(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 1)
	running := s.ledger("running")
	job := s.root.do("run m01 --async --timeout 1h --shell --", running.held()).word()
	s.until("the command runs", func() bool { return len(running.lines()) == 1 })
	s.root.do("maintenance m01 --for 1h").lacks("MAY RUN")
	running.release()
	s.root.do("job watch " + job)
}

func TestFleetPythonKnowsLabelsAndMaintenance(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 2)
	modules, err := filepath.Abs("../../../clients/python")
	noError(t, err)
	s.python(modules).run("-c", `
import dominion
import func.overlord.client
fleet = dominion.Client()
print(fleet.set_labels("*", {"env": "prod"}), fleet.remove_labels("m01", "env"), fleet.begin_maintenance("m02", 3600))
print([(m["labels"], bool(m["maintenance"])) for m in fleet.machines().values()])
for during in False, True:
    print(during, list(fleet.call("*", "command.run", {"argv": ["true"]}, during_maintenance=during).results()))
for target in "*", "m02":
    print(target, func.overlord.client.Client(target).command.run("true")["m02"][0])
print("planned", fleet.begin_maintenance("m01", 60, at="+1h"), fleet.end_maintenance("*", planned=True))
print("ended", fleet.end_maintenance("*"))
`).exits(0).tells("left out m02").prints(
		"['m01', 'm02'] ['m01'] ['m02']", "[({}, False), ({'env': 'prod'}, True)]", "False ['m01']\nTrue ['m01', 'm02']",
		"* REMOTE_ERROR\nm02 REMOTE_ERROR", "planned ['m01'] ['m01']", "ended ['m02']")
}
