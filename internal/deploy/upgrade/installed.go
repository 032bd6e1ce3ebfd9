package upgrade

import (
	"context"
	"fmt"
	"os"
)

// CheckInstalled has the installed program read this agent's configuration, if a package has replaced the running one.
// It reports whether it has asked that program.
func CheckInstalled(ctx context.Context) (isAsked bool, err error) {
	self, unknown := ProcessOf(os.Getpid())
	if unknown != nil || !self.isReplaced() {
		return false, nil //nolint:nilerr // Without /proc, the caller checks the files itself.
	}
	if _, err := settingsOf(ctx, self, self.Program); err != nil {
		return true, fmt.Errorf("the installed program rejects the configuration: %w", err)
	}
	return true, nil
}

// isReplaced reports whether another file has taken the place of the program that the process runs.
func (p Process) isReplaced() bool {
	running, errRunning := os.Stat(p.proc("exe"))
	installed, errInstalled := os.Stat(p.Program)
	return errRunning == nil && errInstalled == nil && !os.SameFile(running, installed)
}
