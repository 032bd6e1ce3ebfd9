// Package contracttest checks that the success of a built-in method means that the requested state is true. It gives
// orders with the built program on a machine with systemd, and asks the system's own tools for the outcome.
// docs/develop/extending.md says how to add a row.
package contracttest
