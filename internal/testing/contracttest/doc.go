// Package contracttest checks that the success of a built-in method means that the requested state is true. It gives
// orders with the built program on a machine with systemd, and asks the system's own tools for the outcome.
//
// Each module has a file of rows, whose fields the type row describes. A row has a starting state, a call, an
// outcome, and a witness: a shell command that asks the system's own tools. The test checks that:
//
//   - the dry run changes nothing, and predicts the result;
//   - the witness agrees after a change, and did not agree before it;
//   - whatever the row keeps is the same, and a refusal changes nothing;
//   - a second call says changed: false, unless the method is an action, such as a restart.
//
// make test fails if a method has no row. make test-system runs the first row of each method and those marked guard,
// and make night-contract runs all. As root, you can run one module's rows with DOMINION_NIGHT=1 go test -tags system
// ./internal/testing/contracttest -run Contract/mount. DOMINION_CONTRACT_PROGRAM=$PWD/bin/dominion-9862f20e runs them
// with a release, to show that a row finds its bug.
package contracttest
