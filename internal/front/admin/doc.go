// Package admin changes what the overlord keeps, for a person: jobs, schedules, requests, labels, groups, maintenance,
// the map, and the tokens and keys of joining machines. The command line and the console both call it. An action does
// the lookup, the guards and the wording, so that a front end only parses, confirms and prints an [Outcome].
//
// The package knows no flag and no terminal, and gives early warnings to the mistake.Collector of the context. Orders
// to machines are in package order.
package admin
