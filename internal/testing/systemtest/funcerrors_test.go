//go:build system

package systemtest_test

import (
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/partner"
	"dominion/internal/testing/fleettest/program"
)

func TestFleetFuncErrorsAreValues(t *testing.T) {
	t.Parallel()
	modules := filepath.Join(program.Source(t), "clients/python")
	s := startSite(t, program.Today(t), 2)
	away := s.minion("m03")
	s.await(3)
	s.root.do("map build")
	away.stop()
	s.await(2)
	s.write("overlord/policy.yaml", "- {operators: alice, methods: 'func.test_*,file.*', targets: 'm01,m03'}"+allRead)
	s.root.do("reload")
	s.python(modules) // It skips the test on a machine without Python.
	alice := s.login("alice")
	alice.binary = partner.Python()
	alice.env = append(alice.env, "DOMINION_PROGRAM="+s.binary, "PYTHONPATH="+modules, "PYTHONDONTWRITEBYTECODE=1")
	c := alice.run("-S", modules+"/tests/errors_as_values.py", night.Or("some", "all"))
	const want = `['REMOTE_ERROR', 'func.minion.codes.AccessToMethodDenied'] b'a'
False False
{'m01': 'timeout'}
True {'gone': 'error', 'm02': 'AccessToMethodDenied', 'm03': 'error'}
(1, {})
{'gone': 'error'} (2, 0)
3 {'m01': 1, 'm02': 'AccessToMethodDenied'}
`
	if diff := cmp.Diff(want, c.out.String()); diff != "" || !c.cmd.ProcessState.Success() {
		t.Errorf("(-want +got):\n%s%s", diff, c.err)
	}
}
