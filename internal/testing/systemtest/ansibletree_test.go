//go:build system

package systemtest_test

import (
	"os"
	"testing"

	"dominion/internal/testing/fleettest/program"
)

// treeProgram stands in for the command at the top of a tree, in which the site of web3 is silent.
const treeProgram = `#!/bin/sh
echo '{"name":"web1","connected":true,"groups":[],"via":""}'
echo '{"name":"web2","connected":true,"groups":[],"via":"west"}'
echo '{"name":"web3","connected":false,"groups":[],"via":"east","undecided":true}'
echo 'dominion machines: east did not say: web3' >&2
exit 3
`

func TestFleetAnsibleCoversOneFleetAndNamesTheRest(t *testing.T) {
	t.Parallel()
	s := startSite(t, program.Today(t), 0)
	sh := s.ansible(s.login("alice"))
	file := s.write("tree", treeProgram)
	noError(t, os.Chmod(file, 0o700))
	s.write("fleet.dominion.yml", "plugin: dominion\nprogram: "+file+"\n")

	sh.run("-c", "ansible-inventory --list").exits(0).prints("web1", "web2").lacks("web3").tells("web3")
}
