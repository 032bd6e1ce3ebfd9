// Package program gives tests the builds of dominion. They are in the folder that
// DOMINION_PROGRAMS names. Without that variable, make builds each one when a test first
// needs it.
//
// # Releases in tests
//
// Only the last release is built, from the git history: see [LastRelease]. These tests compare it with the checkout.
// Where a break is intended, it has a line in a list beside the test.
//
//   - Commands and flags go on working: TestFleetReleasedCommandsAndFlags
//   - Output keys and exit statuses stay: TestFleetReleasedPeersWorkWithNewOverlord, TestFleetReleasedKeys
//   - Configuration keys and message fields stay: TestFleetReleasedKeys
//   - API routes stay. Programs compile with the public packages: TestFleetReleasedPackages, TestFleetOutsideModule
//   - Fields and methods behind the aliases of client stay: TestFleetReleasedAliases
//   - Python scripts find their names and parameters: TestFleetReleasedPythonNames
//   - Its Python package works with today's program: TestFleetReleasedPythonPackage
//   - Going back leaves no right open: TestFleetGoingBackLeavesNoRightOpen
//   - Mixed fleets work: TestFleetReleasedPeersWorkWithNewOverlord, TestFleetReleasedOverlordWorksWithNewPeers
//   - The manual's lines upgrade a running fleet: TestUpgradeKeepsRunningFleet in packaging
//
// Of every release, internal/testing/systemtest/testdata/stored has the data that it wrote. The tests
// TestFleetUpgradeKeeps… open it.
package program
