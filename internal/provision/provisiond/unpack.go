package provisiond

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"dominion/internal/provision/vnfs/rootfs"
)

// Unpack is the name under which the program unpacks a capsule.
const Unpack = "vnfs-unpack"

const unpackUsage = `usage: vnfs-unpack CAPSULE DIR

Unpacks the root file system of a capsule into DIR, and compares every file with
the capsule's manifest. CAPSULE is vnfs/NAME on the overlord, or a local directory
whose path begins with / or ./
`

// unpack runs the program as vnfs-unpack. Standard error gets only the reason for a failure.
func (p *program) unpack(ctx context.Context) int {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(p.Args) != 2 || strings.HasPrefix(p.Args[0], "-") {
		fmt.Fprint(p.Stderr, unpackUsage)
		return exitUsage
	}
	capsule := p.Args[0]
	done, err := p.install(ctx, capsule, p.Args[1])
	for _, warning := range done.Warnings {
		fmt.Fprintf(p.Stdout, "%s: warning: %s\n", Unpack, warning)
	}
	switch {
	case errors.Is(err, syscall.ENOSPC):
		fmt.Fprintf(p.Stderr, "%s: %s: %v; the in-memory root file system needs more RAM, or a larger "+
			"dominion.rootsize=\n", Unpack, capsule, err)
	case err != nil:
		fmt.Fprintf(p.Stderr, "%s: %s: %v\n", Unpack, capsule, err)
	case done.Verified:
		fmt.Fprintf(p.Stdout, "%s: %s: %d files unpacked and verified\n", Unpack, capsule, done.Entries)
	default:
		fmt.Fprintf(p.Stdout, "%s: %s: %d files unpacked; the capsule has no manifest to verify them\n", Unpack, capsule, done.Entries)
	}
	if err != nil {
		return exitUsage
	}
	return 0
}

func (p *program) install(ctx context.Context, capsule, dir string) (rootfs.Installed, error) {
	if path.IsAbs(capsule) || strings.HasPrefix(capsule, ".") {
		return rootfs.Install(ctx, func(name string) (io.ReadCloser, error) { return os.Open(filepath.Join(capsule, name)) }, dir)
	}
	sess, err := p.session()
	if err != nil {
		return rootfs.Installed{}, err
	}
	l, err := newLink(sess.identity)
	if err != nil {
		return rootfs.Installed{}, err
	}
	defer l.close()
	return rootfs.Install(ctx, func(name string) (io.ReadCloser, error) {
		f := &fetcher{link: l, servers: sess.Servers, path: path.Join(capsule, name), pause: p.pause / 2}
		return f.stream(ctx, p.Stdout)
	}, dir)
}
