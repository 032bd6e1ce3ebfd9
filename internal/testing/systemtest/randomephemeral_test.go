//go:build system

package systemtest_test

import (
	"fmt"
	"strings"
)

// replaceEphemeral lets a machine come and go beside the model's machines. Its waiting order runs neither when it
// returns, nor on a successor, whatever happens to the overlords meanwhile.
func (l *life) replaceEphemeral() bool {
	at, where := l.pickOverlord()
	if l.subCut {
		return false
	}

	name := fmt.Sprint("e", len(l.story))
	l.tell("%s enrols at %s as an ephemeral machine", name, where)
	p := at.createPool(l.clock, at.root, "--ephemeral 10s --name "+name)
	agent, ran := p.start(name), l.ledger(name+".ran")
	l.awaitReachable(name)

	agent.kill()
	at.until(name+" is offline", func() bool { return !at.machine(name).GetConnected() })
	flags := []string{"--wait-for 3d", "--wait-for 3d --at +1m"}[l.rand.IntN(2)]
	job := l.admin.do("run --delegate --async --shell "+flags+" "+name+" --", ran.command(0)).word()
	if l.rand.IntN(2) == 0 {
		l.killOverlord()
		l.settle()
	}
	p.awaitRetired(name)
	if r := l.resultsOf(job)[name]; !strings.Contains(r.Reason, "retired") {
		l.t.Errorf("the order to %s is %s: %s; want it stopped by the retirement", name, r.Status, r.Reason)
	}

	disk := []string{name, name + "-successor"}[l.rand.IntN(2)]
	l.tell("%s comes back, with the disk %s", name, disk)
	agent = p.startAs(name, disk)
	l.awaitReachable(name)
	ran.once(0)

	agent.stop()
	p.awaitRetired(name)
	at.root.do("token revoke " + p.id)
	return true
}

func (l *life) awaitReachable(name string) {
	l.until(name+" answers by the map", func() bool {
		return l.admin.run("call", "--delegate", name, "test.ping").cmd.ProcessState.Success()
	})
}
