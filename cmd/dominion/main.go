// Dominion runs a fleet of Linux machines. This one program is the overlord, the agent on each machine and
// the operators' commands. It also answers to the older names listed in names.go.
//
// Exit statuses: 0 done, 1 failed, 2 usage, 3 incomplete (some or all machines failed or did not answer),
// 4 no machine matched, 130 interrupted.
package main

import (
	"context"
	"os"
	"path/filepath"

	"dominion/internal/cli"
	"dominion/internal/sys/login"
)

// version is set by the linker (-X main.version=v1.2.3) and by nothing else.
var version string

func main() {
	os.Exit(runProgram(context.Background(), program()))
}

// runProgram runs this process's command line, and returns the exit status.
func runProgram(ctx context.Context, p *cli.Program) int {
	if login.Main() {
		return 1
	}
	return p.Run(ctx, filepath.Base(os.Args[0]), os.Args[1:])
}
