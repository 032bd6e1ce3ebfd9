// Package systemtest tests the built program as its users run it: overlords, agents and commands
// are processes. The tests have the build tag fleet, and make fleet runs them.
package systemtest
