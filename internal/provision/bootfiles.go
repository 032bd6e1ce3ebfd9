package provision

import (
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path"
	"syscall"
	"time"

	"dominion/internal/provision/vnfs/rootfs"
)

// BootHandler serves /boot/ to firmware over plain HTTP. Kernels and initramfs images are public and hold
// no secrets. If the old protocol is enabled, it also serves LegacyPath.
func (s *Service) BootHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /boot/ipxe", s.handle("node.boot", s.boot))
	mux.HandleFunc("GET /boot/ipxe.efi", s.handle("node.boot", s.bootLoader))
	mux.HandleFunc("GET /boot/ipxe-arm64.efi", s.handle("node.boot", s.bootLoader))
	for _, what := range []string{"kernel", "initramfs"} {
		h := s.handle("node.boot", func(w http.ResponseWriter, r *http.Request) error { return s.bootFile(w, r, what) })
		mux.HandleFunc("GET /boot/"+what, h)
		mux.HandleFunc("GET /boot/"+what+"/{vnfs}", h)
	}
	if s.cfg.Legacy == nil {
		return mux
	}
	legacy := s.handle("node.file", s.legacyFile)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := s.findLegacyName(r); ok { // bypass the mux, which would redirect paths with ".."
			legacy(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// bootNames lists the places of a kernel or an initramfs in STATEDIR. The first file that exists counts.
func bootNames(vnfs, what string) []string {
	if vnfs == "" {
		return []string{"boot/" + what}
	}
	return []string{"vnfs/" + vnfs + "/" + what, "boot/" + what}
}

// bootFile serves a kernel or an initramfs. If the request names a digest, only that content is served,
// so a node never gets halves of two pairs. The pair before the last build is still available.
func (s *Service) bootFile(w http.ResponseWriter, r *http.Request, what string) error {
	vnfs, err := ParseVNFS(r.PathValue("vnfs"))
	if err != nil {
		return &Refusal{Refusal: refusalOf(http.StatusNotFound, err.Error()), quiet: true}
	}
	names, sum := bootNames(vnfs, what), r.URL.Query().Get("sha256")
	if sum != "" {
		names = append(names, "boot/previous/"+what)
	}
	for _, name := range names {
		body, err := s.openBoot(r.Context(), name, sum)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		defer body.Close()
		w.Header().Set("Content-Type", "application/octet-stream")
		s.serve(w, r, body)
		return nil
	}
	if sum != "" {
		return &Refusal{Refusal: refusalOf(http.StatusNotFound, "the "+what+" has been replaced; request /boot/ipxe "+
			"again"), quiet: true}
	}
	if s.lacks.AllowN(s.cfg.Now(), 1) { // limited, because anybody can ask
		s.cfg.Log.Warn("a booting machine requested a file that does not exist", "file", names[0], "otherwise",
			names[len(names)-1], "from", r.RemoteAddr)
	}
	return &Refusal{Refusal: refusalOf(http.StatusNotFound, "no "+what+" found; build it with: dominion boot "+
		"build-initramfs"), quiet: true}
}

// openBoot opens a file here or at the parent. The error wraps fs.ErrNotExist if there is none, or if sum
// is set and is not the file's digest.
func (s *Service) openBoot(ctx context.Context, name, sum string) (Body, error) {
	f, remote, err := s.findBoot(ctx, name)
	if err != nil {
		return nil, err
	}
	if sum != "" && hex.EncodeToString(remote.Sum[:]) != sum {
		f.Close() // may be nil
		return nil, fs.ErrNotExist
	}
	if f == nil {
		return remote.Open(ctx)
	}
	return f, nil
}

// findBoot describes a file here or at the parent. It opens a local file, which the caller closes.
func (s *Service) findBoot(ctx context.Context, name string) (*os.File, *Remote, error) {
	f, st, err := s.openLocalBoot(name)
	if errors.Is(err, fs.ErrNotExist) {
		remote, err := s.bootAbove(ctx, name)
		return nil, remote, err
	}
	if err != nil {
		return nil, nil, err
	}
	sum, err := s.sums.of(ctx, name, f, st)
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, &Remote{FileInfo: FileInfo{Size: st.Size(), Sum: sum}}, nil
}

// openLocalBoot opens a regular file. The error wraps fs.ErrNotExist if there is none.
func (s *Service) openLocalBoot(name string) (*os.File, fs.FileInfo, error) {
	f, err := s.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, syscall.ENOTDIR) {
		return nil, nil, fs.ErrNotExist
	}
	if err != nil {
		return nil, nil, err
	}
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fs.ErrNotExist
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, st, nil
}

// pairTime limits the wait for the digests of a pair. iPXE gives up on a script that takes too long.
const pairTime = 10 * time.Second

// pairSums returns the digests of the kernel and the initramfs that a capsule's nodes boot now. Both are
// empty if a file cannot be read; the node's request for it then reports the reason.
func (s *Service) pairSums(ctx context.Context, vnfs string) (kernel, initramfs string) {
	ctx, cancel := context.WithTimeout(ctx, pairTime)
	defer cancel()
	kernel = s.bootSum(ctx, vnfs, "kernel")
	for kernel != "" && ctx.Err() == nil {
		if initramfs = s.bootSum(ctx, vnfs, "initramfs"); initramfs == "" {
			break
		}
		// The pair may have been replaced between the two lookups.
		before := kernel
		if kernel = s.bootSum(ctx, vnfs, "kernel"); kernel == before {
			return kernel, initramfs
		}
	}
	return "", ""
}

func (s *Service) bootSum(ctx context.Context, vnfs, what string) string {
	file, err := s.findBootFile(ctx, vnfs, what)
	if err != nil {
		return ""
	}
	return hex.EncodeToString(file.Sum[:])
}

// findBootFile describes the kernel or the initramfs that a capsule's nodes boot. The error wraps fs.ErrNotExist if
// there is none.
func (s *Service) findBootFile(ctx context.Context, vnfs, what string) (FileInfo, error) {
	for _, name := range bootNames(vnfs, what) {
		f, remote, err := s.findBoot(ctx, name)
		if err == nil {
			f.Close() // may be nil
			return remote.FileInfo, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return FileInfo{}, err
		}
	}
	return FileInfo{}, fs.ErrNotExist
}

// BootPartner returns the initramfs beside a kernel, the manifest beside an image, and the reverse, or else "".
func BootPartner(name string) string {
	switch dir, file := path.Split(name); file {
	case "kernel":
		return dir + "initramfs"
	case "initramfs":
		return dir + "kernel"
	case rootfs.ImageName:
		return dir + rootfs.ManifestName
	case rootfs.ManifestName:
		return dir + rootfs.ImageName
	}
	return ""
}
