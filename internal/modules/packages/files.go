package packages

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/sys/place"
	"dominion/internal/sys/process"
)

// resolveFiles replaces each path in an order by NAME:ARCH=VERSION of its package, so that all checks treat it as a
// name. Only the manager's command line gets the path again.
func (s *session) resolveFiles(ctx context.Context) error {
	s.files = make(map[string]string)
	s.names = slices.Clone(s.names)
	for i, given := range s.names {
		if !path.IsAbs(given) {
			continue
		}
		file, err := findSafeFile(given)
		if err != nil {
			return call.Errorf(call.Failed, "%v", err)
		}
		if suffix := s.mgr.fileSuffix(); path.Ext(file) != suffix {
			return call.Errorf(call.Failed, "this machine uses %s, which installs only %s files", s.mgr.name(), suffix)
		}
		found, err := s.mgr.inspectFile(ctx, file)
		if err != nil {
			return fmt.Errorf("read the package %s: %w", given, err)
		}
		if len(found) != 1 {
			return call.Errorf(call.Failed, "%s is not a package", given)
		}

		s.names[i] = fmt.Sprintf("%s:%s=%s", found[0].Name, found[0].Arch, found[0].Version)
		s.files[s.names[i]] = file
	}
	s.wanted = s.names
	return s.refuseHeldFiles(ctx)
}

// refuseHeldFiles is for dnf, whose version locks apply only to the packages of repositories.
func (s *session) refuseHeldFiles(ctx context.Context) error {
	if _, isDnf := s.mgr.(*dnfManager); !isDnf || len(s.files) == 0 {
		return nil
	}
	var stateOf holdReader
	err := retryLocked(ctx, s.mgr, s.wait, func(ctx context.Context) (err error) {
		stateOf, err = s.mgr.readHolds(ctx, s.have)
		return err
	})
	if errors.Is(err, errNoVersionlock) {
		return nil
	}
	if err != nil {
		return err
	}
	for word := range s.files {
		if name, _, _ := strings.Cut(word, ":"); s.needs(word, s.have) && stateOf(name) != notHeld {
			return call.Errorf(call.Failed, "%s is on hold; release it with package.unhold", name)
		}
	}
	return nil
}

// findSafeFile returns a file's path without links. It refuses a file that another user could write or swap before the
// manager runs its scripts. A sticky directory such as /tmp is safe, because users can move only their own files there.
func findSafeFile(given string) (string, error) {
	p, err := place.Follow(given)
	if err != nil {
		return "", err
	}
	defer p.Close()
	info, err := p.Lstat()
	if err != nil {
		return "", err
	}
	if err := place.Regular(info); err != nil {
		return "", fmt.Errorf("%s: %w", given, err)
	}

	for at := p.Path(); at != "/"; at = path.Dir(at) {
		info, err := os.Lstat(at)
		if err != nil {
			return "", err
		}
		if isOpenToOthers(info) {
			return "", fmt.Errorf("another user can change %s, and so could run scripts as root; give it to root with "+
				"chown and chmod go-w, or copy the package to /var/tmp with the mode 0644", at)
		}
	}
	return p.Path(), nil
}

func isOpenToOthers(info fs.FileInfo) bool {
	st := info.Sys().(*syscall.Stat_t)
	if st.Uid != 0 && int(st.Uid) != os.Geteuid() {
		return true
	}
	if info.IsDir() && info.Mode()&fs.ModeSticky != 0 {
		return false
	}
	return info.Mode()&0o022 != 0
}

func (a *aptManager) fileSuffix() string { return ".deb" }

func (a *aptManager) inspectFile(ctx context.Context, file string) ([]Package, error) {
	deb, err := process.Find("dpkg-deb")
	if err != nil {
		return nil, err
	}
	out, err := a.output(ctx, deb, "--show", `--showformat=ii \t${Package}\t${Version}\t${Architecture}\n`, file)
	return parseDpkg(out), err
}

func (r rpmDatabase) fileSuffix() string { return ".rpm" }

// inspectFile needs --nomanifest, or rpm would take a text file as a list of further files and URLs.
func (r rpmDatabase) inspectFile(ctx context.Context, file string) ([]Package, error) {
	out, err := r.output(ctx, r.rpm, slices.Concat(r.m.rpm, []string{"-qp", "--nomanifest", "--qf", rpmFormat, file})...)
	return parseRPM(out), err
}
