package provision

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/netip"
	"path"

	"dominion/internal/provision/boot"
	"dominion/internal/provision/vnfs"
	"dominion/internal/provision/wire"
)

// maxArgsFile bounds the read of a capsule's kernel arguments, in bytes. boot.CheckArgs has a far lower limit.
const maxArgsFile = 64 << 10

// addKernel adds the kernel and its arguments to the script of a boot. A node never boots without its arguments: it
// asks again if they cannot be read, and its boot fails if they are invalid.
func (s *Service) addKernel(ctx context.Context, b *BootScript, from netip.Addr) {
	args, err := s.readKernelArgs(ctx, b.VNFS)
	if err == nil {
		b.Args = args
		b.KernelSum, b.InitramfsSum = s.pairSums(ctx, b.VNFS)
		return
	}

	b.Boot, b.Why = BootHold, "capsule "+b.VNFS+": "+err.Error()
	if errors.Is(err, boot.ErrText) {
		err = s.updateBoot(ctx, func(tx Tx) (Node, Nonce, error) {
			n, nonce, err := s.reporting(tx, proof{hwaddrs: []string{b.HWAddr}, nonce: b.Nonce, source: from})
			if err == nil {
				err = s.settle(tx, &n, &nonce, wire.Failed, b.Why)
			}
			return n, nonce, err
		})
	}
	if err != nil {
		s.cfg.Log.Warn("a node is waiting for its capsule's boot files", "node", b.Node, "error", err)
	}
}

// readKernelArgs returns all arguments for a capsule's nodes. The error wraps boot.ErrText if they are invalid.
func (s *Service) readKernelArgs(ctx context.Context, capsule string) (string, error) {
	own, err := s.readArgsFile(ctx, capsule)
	if err != nil {
		return "", err
	}
	args := boot.JoinArgs(s.cfg.KernelArgs, string(own))
	return args, boot.CheckArgs(args)
}

func (s *Service) readArgsFile(ctx context.Context, capsule string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, pairTime)
	defer cancel()
	if capsule == "" {
		return nil, nil
	}

	body, err := s.openBoot(ctx, path.Join("vnfs", capsule, vnfs.ArgsName), "")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer body.Close()
	defer context.AfterFunc(ctx, func() { body.Close() })()
	return io.ReadAll(io.LimitReader(body, maxArgsFile))
}
