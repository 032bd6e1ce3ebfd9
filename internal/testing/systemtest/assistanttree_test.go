//go:build system

package systemtest_test

import "testing"

func TestFleetAssistantNamesUndecidedMachines(t *testing.T) {
	t.Parallel()
	s := newAssistantSite(t)
	s.minion("web2")
	_, token := s.token("sub.token", "--role", "overlord", "--name", "east")
	east, flags := s.below("east", "--token-file", token)
	east.up(append(flags, "--autosign", "*")...)
	east.minion("web1")
	east.await(1)
	s.await(2)
	s.root.do("map build")
	s.root.do("group set prod east")
	east.overlord.stop()
	s.await(1)

	const note = "east did not say whether the target includes them: web1"
	c := s.startServer()
	c.call("machines", `{"target":"web*!@prod"}`, note, "web2")
	c.call("read", `{"target":"web*!@prod","method":"test.ping"}`, note, "web2")
	c.fails("read", `{"target":"web1!@prod","method":"test.ping"}`, note)
}
