// Package minion is the agent on a managed machine. It enrols, keeps one
// session with each of its overlords, verifies every order itself, runs module
// methods, and keeps a log of what it ran that it signs with its own key.
//
// The parts, from the inside out:
//
//   - an order is verified by pure checks in a fixed order, each with a code of
//     its own (verify.go);
//   - jobStates tracks the state of each job: in memory for read-only methods,
//     in package journal for all others (states.go); an overlord that lost a
//     session queries it (resume.go);
//   - a bounded number of calls runs at a time, and the rest wait (run.go);
//   - an Agent joins these and serves any number of sessions (agent.go, link.go).
//     It needs no state directory and has no goroutine or timer of its own,
//     so one process can hold thousands;
//   - Run adds what a real machine needs: state directory, enrolment, renewal,
//     dialling and listening, facts (daemon.go and the files beside it).
//
// The agent trusts only its root certificate. A session gives an
// overlord the right to deliver orders, not to make them.
package minion
