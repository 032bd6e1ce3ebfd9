package provision

import (
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path"
	"syscall"
)

// bootLoader serves a build of iPXE from STATEDIR/boot to UEFI firmware that boots by HTTP. Only the routes of
// BootHandler lead here, so the request cannot choose another file.
func (s *Service) bootLoader(w http.ResponseWriter, r *http.Request) error {
	name := "boot/" + path.Base(r.URL.Path)
	f, err := s.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err == nil {
		defer f.Close()
		if st, statErr := f.Stat(); statErr != nil || !st.Mode().IsRegular() {
			err = errors.Join(statErr, fs.ErrNotExist)
		}
	}
	if err != nil {
		if s.lacks.AllowN(s.cfg.Now(), 1) { // limited, because anybody can ask
			s.cfg.Log.Warn("HTTP boot needs a copy of iPXE in provision.statedir", "file", name, "from", r.RemoteAddr, "error", err)
		}
		return &Refusal{Refusal: refusalOf(http.StatusNotFound, name+" not found; copy iPXE to that path under "+
			"provision.statedir"), quiet: true}
	}
	w.Header().Set("Content-Type", "application/efi")
	s.serve(w, r, f)
	return nil
}
