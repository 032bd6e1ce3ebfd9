package provision

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"dominion/internal/provision/boot"
	"dominion/internal/provision/vnfs"
)

// FindBootProblem says why the next boot of a diskless node cannot work, or returns "". A file that cannot be looked
// up now, as at a site without its parent, is no reason.
func (s *Service) FindBootProblem(ctx context.Context, status Status) string {
	if problem := status.explainHold(); problem != "" || !status.IsDiskless() {
		return problem
	}

	ctx, cancel := context.WithTimeout(ctx, pairTime)
	defer cancel()
	capsule := status.Node.VNFS
	if s.isCapsuleMissing(ctx, capsule) {
		return fmt.Sprintf("the node's capsule %q does not exist; see: dominion vnfs list", capsule)
	}
	for _, what := range []string{"kernel", "initramfs"} {
		file, err := s.findBootFile(ctx, capsule, what)
		if errors.Is(err, fs.ErrNotExist) || err == nil && file.Size == 0 {
			return fmt.Sprintf("the %s for the node's capsule %q is missing or empty; "+
				"see: dominion boot build-initramfs --help", what, capsule)
		}
	}
	if _, err := s.readKernelArgs(ctx, capsule); errors.Is(err, boot.ErrText) {
		return fmt.Sprintf("its capsule %q: %v", capsule, err)
	}
	return ""
}

// isCapsuleMissing reports whether a name stands for nothing, here or above. A name may only select node scripts.
func (s *Service) isCapsuleMissing(ctx context.Context, capsule string) bool {
	if capsule == "" || s.cfg.HasFileServer {
		return false
	}
	folder := path.Join("vnfs", capsule)
	for _, name := range []string{folder, path.Join(scriptsFolder, StateInit, folder)} {
		if _, err := s.root.Stat(name); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	if s.cfg.Above == nil {
		return true
	}

	for _, name := range vnfs.ListParts() {
		if _, err := s.cfg.Above(ctx, path.Join(folder, name), 0, false); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	return true
}
