// Provisiond asks an overlord for this node's script for a state, and runs it. It is a small build of
// "dominion provisiond" for an initramfs. Called as getfile, it fetches files for such a script.
// Called as vnfs-unpack, it unpacks and verifies a capsule.
package main

import (
	"context"
	"os"
	"path/filepath"

	"dominion/internal/provision/provisiond"
)

func main() {
	os.Exit(provisiond.Main(context.Background(), provisiond.Invocation{
		Name: filepath.Base(os.Args[0]), Args: os.Args[1:], Environ: os.Environ(), Stdout: os.Stdout, Stderr: os.Stderr,
	}))
}
