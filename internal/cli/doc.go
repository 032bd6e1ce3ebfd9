// Package cli is the command line: flags, exit statuses, tables, prompts, and the commands for
// orders, machines and trust. The folders below it add the commands of Func, Perceus, nodes and
// the cluster; cmd/dominion joins them in a [Program].
package cli
