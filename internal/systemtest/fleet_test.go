//go:build system

package systemtest_test

import (
	"testing"

	"dominion/internal/fleettest/program"
)

// Whole fleets of real processes: what a user types, what comes back, and what
// is left when something is killed. Each test has a fleet of its own.
func TestFleet(t *testing.T) {
	t.Parallel()
	binary := program.Today(t)
	for _, x := range []struct {
		name string
		test func(t *testing.T, binary string)
	}{
		{"UnreachableMachinesAreNamed", testUnreachable},
		{"MachineKilledInTheMiddle", testKilledInTheMiddle},
		{"Revocation", testRevocation},
		{"RevokedAtTheMachine", testRevokedAtTheMachine},
		{"Enrolment", testEnrolment},
		{"OperatorFromAnotherHome", testOperator},
		{"MachineThatLostItsState", testLostState},
		{"OverlordDials", testListen},
		{"TwoOverlords", testTwoOverlords},
		{"Interrupt", testInterrupt},
		{"OverlordTerminated", testTermination},
		{"OverlordKilled", testKilledOverlord},
		{"PostgresOverlordKilled", testPostgresOverlordKilled},
		{"PostgresStopped", testPostgresStopped},
		{"PostgresPromoted", testPostgresPromoted},
		{"PostgresStandbyAway", testPostgresStandbyAway},
		{"KilledAfterCancel", testKilledAfterCancel},
		{"Awaited", testAwaited},
		{"Rollout", testRollout},
		{"TwoHosts", testTwoHosts},
		{"TwoHostsAbove", testTwoHostsAbove},
		{"MachineKilledAndBack", testKilledMachine},
		{"MachineWiped", testWipedMachine},
		{"OverlordStopped", testStoppedOverlord},
		{"FullDisk", testFullDisk},
		{"SubOverlords", testSubOverlords},
		{"ParentGone", testParentGone},
		{"RevocationGoesDown", testRevocationGoesDown},
		{"SubOverlordRefused", testSubOverlordRefused},
		{"Map", testMap},
		{"OldMap", testOldMap},
		{"MapConflict", testMapConflict},
		{"SubOverlordRestored", testSubOverlordRestored},
		{"SiteModules", testSiteModules},
		{"ModulePush", testModulePush},
		{"ModulesBelow", testModulesBelow},
		{"Examples", testExamples},
		{"FuncBelow", testFuncBelow},
		{"BigOutput", testBigOutput},
		{"Reboot", testReboot},
		{"OwnUnit", testOwnUnit},
		{"ProcessOne", testProcessOne},
		{"AddressWithZone", testAddressWithZone},
		{"Everyday", testEveryday},
		{"Candidates", testCandidates},
		{"CandidateFiles", testCandidateFiles},
		{"CandidateKilled", testCandidateKilled},
		{"FilesFromAbove", testFilesFromAbove},
		{"Perceus", testPerceus},
		{"OldProtocol", testOldProtocol},
		{"CopyAndFetch", testCopyAndFetch},
		{"CopyThroughTrouble", testCopyThroughTrouble},
		{"CopyOverlordKilled", testCopyOverlordKilled},
		{"CopyBelow", testCopyBelow},
		{"Demo", testDemo},
		{"FuncFace", testFuncFace},
		{"FuncExamples", testFuncExamples},
		{"Curl", testCurl},
		{"BadConfiguration", testBadConfiguration},
		{"BadWords", testBadWords},
		{"BadState", testBadState},
		{"MachineModules", testMachineModules},
		{"Events", testEvents},
		{"EventsTwoOverlords", testEventsTwoOverlords},
	} {
		t.Run(x.name, func(t *testing.T) {
			t.Parallel()
			x.test(t, binary)
		})
	}
}
