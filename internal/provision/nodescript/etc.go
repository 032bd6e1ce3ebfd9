package nodescript

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// The scripts of Perceus keep state in EtcDir, such as which nodes are installed. An import leaves a file on each
// side, so that scripts which have been moved or restored without that state are noticed.
const (
	// EtcDir is the configuration directory of Perceus. Scripts name it by this path.
	EtcDir = "/etc/perceus"
	// EtcRecord is the file in EtcDir that lists what has been imported.
	EtcRecord = ".imported"
	// EtcMark is the file in STATEDIR which says that the scripts depend on EtcDir.
	EtcMark = scripts + "/.needs-etc-perceus"
)

// CheckEtc returns why the scripts in statedir must not run in this process, or nil. etc is EtcDir outside tests.
// A script that cannot read or update its state would tell an installed node to partition its disk.
func CheckEtc(statedir, etc string) error {
	if _, err := os.Lstat(filepath.Join(statedir, EtcMark)); err != nil {
		return nil //nolint:nilerr // Either there is no mark, or the scripts beside it are unreadable too.
	}
	if _, err := os.Stat(filepath.Join(etc, EtcRecord)); err != nil {
		return fmt.Errorf("the imported scripts need their files in %s (%w); restore that directory, or remove %s "+
			"if no script uses it", etc, err, filepath.Join(statedir, EtcMark))
	}
	const mayWrite = 2 // W_OK
	if err := syscall.Access(etc, mayWrite); err != nil {
		return fmt.Errorf("the imported scripts cannot write to %s (%w); restart the overlord, and if that does not "+
			"help, first add ReadWritePaths=%[1]s with: systemctl edit dominion-overlord", etc, err)
	}
	return nil
}
