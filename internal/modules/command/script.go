package command

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/modules/download"
	"dominion/internal/work/callargs"
	"dominion/internal/work/printed"
	"dominion/module"
)

// runFile passes the script to its interpreter as a file. This leaves standard input free, and works in a
// temporary directory that is mounted noexec.
func runFile(ctx context.Context, env *module.Env, in callargs.ScriptIn) (printed.Result, error) {
	content, err := readScript(ctx, env, in)
	if err != nil {
		return printed.Result{}, err
	}
	who, err := findAccount(ctx, in.User)
	if err != nil {
		return printed.Result{}, err
	}
	dir, err := os.MkdirTemp("", "dominion-script-")
	if err != nil {
		return printed.Result{}, fmt.Errorf("store the script: %w", err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // the result matters more
	file := filepath.Join(dir, in.Name)
	if err = writeExecutable(file, content); err == nil && who.credential != nil {
		err = errors.Join(os.Chown(file, int(who.credential.Uid), -1), os.Chmod(dir, 0o711)) //nolint:gosec // the user must reach the file
	}
	if err != nil {
		return printed.Result{}, fmt.Errorf("store the script: %w", err)
	}
	return system.run(ctx, env, slices.Concat(in.Interpreter, []string{file}, in.Args), in.Options)
}

// writeExecutable writes a script that can start itself again, as with flock "$0" "$0".
func writeExecutable(file string, content []byte) error {
	syscall.ForkLock.RLock() // A child that inherited the open file would keep it from being executed.
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(file, content, 0o500) //nolint:gosec // only its user can read it
}

// readScript returns the script that the operator signed.
func readScript(ctx context.Context, env *module.Env, in callargs.ScriptIn) ([]byte, error) {
	content := []byte(in.Content)
	if len(content) == 0 {
		var err error
		content, err = fetchScript(ctx, env, in)
		if err != nil && !errors.Is(err, download.ErrMismatch) {
			return nil, call.Errorf(call.Failed, "fetch the script: %v; nothing was run", err)
		}
	}
	if blob.Digest(sha256.Sum256(content)).String() != in.Digest {
		return nil, call.Errorf(call.Failed, "the script does not match the digest in the order; nothing was run")
	}
	return content, nil
}

func fetchScript(ctx context.Context, env *module.Env, in callargs.ScriptIn) ([]byte, error) {
	digest, err := blob.ParseDigest(in.Digest)
	if err != nil {
		return nil, err
	}
	source, err := download.NewSource(env)
	if err != nil {
		return nil, err
	}
	return source.ReadAll(ctx, digest, in.Size)
}
