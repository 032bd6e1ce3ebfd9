// Package partner finds the programs that make night-partners uses in place of Debian's. That target also puts them
// first in PATH, so only a test that needs an absolute path asks here.
package partner

import (
	"os"
	"path/filepath"
)

// Dir returns the folder that tools/setup-partners.sh has filled, or "" if this run uses Debian's programs.
func Dir() string { return os.Getenv("DOMINION_PARTNERS") }

// Python returns the path of an interpreter, which may have only the standard library.
func Python() string { return choosePath("/usr/bin/python3", "python/bin/python3") }

// SSHD returns the path of OpenSSH's server.
func SSHD() string { return choosePath("/usr/sbin/sshd", "openssh/bin/sshd") }

func choosePath(debian, newest string) string {
	if Dir() == "" {
		return debian
	}
	return filepath.Join(Dir(), newest)
}
