package setup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/deploy/fapolicyd"
	"dominion/internal/sys/place"
	"dominion/packaging"
)

const (
	needrestartFile = "/etc/needrestart/conf.d/dominion.conf"
	minionUnit      = "dominion-minion.service"
)

// FitIn installs the unit, and prepares needrestart and sudo for it. The service works without these two steps, so note
// is told what is left to the administrator.
func (s Service) FitIn(ctx context.Context, note func(format string, args ...any)) error {
	if err := s.Install(ctx); err != nil {
		return err
	}
	if wrote, err := exemptFromNeedrestart(); err != nil {
		note("needrestart may restart %s, which would kill its jobs: %v", s.Unit, err)
	} else if wrote {
		s.Did("wrote %s", needrestartFile)
	}

	if info, _ := os.Lstat(packaging.Program); info == nil || !info.Mode().IsRegular() {
		return nil // Both sudo and fapolicyd know the program of a package.
	}
	if linked, err := linkForSudo(ctx); err != nil {
		note("sudo cannot find dominion, so use sudo %s instead: %v", packaging.Program, err)
	} else if linked {
		s.Did("linked %s, because sudo does not search %s", packagedProgram, filepath.Dir(packaging.Program))
	}
	if s.Unit == minionUnit && fapolicyd.IsRunning() && !fapolicyd.IsListed(packaging.Program) {
		note("fapolicyd does not trust the agent, so upgrades and some copies will fail. To trust it:\n  %s",
			fapolicyd.DescribeStep(packaging.Program))
	}
	return nil
}

// ExemptRunningAgent does for needrestart what FitIn does, if this process is the agent of our unit. An agent that came
// by dominion upgrade has seen neither setup nor a package.
func ExemptRunningAgent() error {
	groups, _ := os.ReadFile("/proc/self/cgroup") // Without it, there is no systemd.
	if os.Geteuid() != 0 || !strings.Contains(string(groups), "/"+minionUnit+"\n") {
		return nil
	}
	_, err := exemptFromNeedrestart()
	return err
}

// exemptFromNeedrestart writes the override unless its file is there. needrestart may be installed later.
func exemptFromNeedrestart() (wrote bool, err error) {
	if _, err := os.Lstat(needrestartFile); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	text, err := packaging.Files.ReadFile("drop-ins/needrestart.conf")
	if err != nil {
		return false, err
	}
	err = write(needrestartFile, text, place.As{})
	return err == nil, err
}

// linkForSudo links the program into /usr/bin if sudo's secure_path lacks its directory, as on RHEL and SUSE. A later
// package replaces that link. One in /usr/sbin would hide the package's program.
func linkForSudo(ctx context.Context) (linked bool, err error) {
	if _, err := os.Lstat(packagedProgram); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	dirs := readSecurePath(ctx)
	if dirs == nil || slices.Contains(dirs, filepath.Dir(packaging.Program)) {
		return false, nil
	}
	p, err := place.Open(packagedProgram)
	if err != nil {
		return false, err
	}
	defer p.Close()
	err = p.Symlink(packaging.Program)
	return err == nil, err
}

// readSecurePath returns the directories in which sudo looks for a command, or nil if it keeps the user's PATH.
func readSecurePath(ctx context.Context) []string {
	cmd := exec.CommandContext(ctx, "sudo", "-V")
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	settings, _ := cmd.Output() // A machine without sudo needs no link.
	for line := range strings.Lines(string(settings)) {
		if path, isSet := strings.CutPrefix(line, "Value to override user's $PATH with: "); isSet {
			return filepath.SplitList(strings.TrimSpace(path))
		}
	}
	return nil
}
