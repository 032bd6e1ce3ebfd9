// Package statedir names the files in an overlord's state directory, and makes that directory private.
package statedir

import (
	"errors"
	"fmt"
	"io/fs"

	"dominion/internal/trust/pki"
)

// Files in the state directory.
const (
	RootKey, RootCert         = "ca/root.key", "ca/root.crt"
	IssuingKey, IssuingCert   = "ca/issuing.key", "ca/issuing.crt"
	TLSKey, TLSCert           = "tls.key", "tls.crt"
	OperatorKey, OperatorCert = "operator.key", "operator.crt"
	FormerCerts               = "ca/former.crt" // issuing CAs with other keys
	Disowned                  = "ca/disowned"   // see keyring.Disown
	LogKey                    = "log.key"
	Checkpoint                = "checkpoint"
	Store                     = "store.db"
	Mark                      = "store.mark" // the newest checkpoint; no backup may contain it
	StoreLost                 = "store.lost" // root makes it, to begin an empty store in place of a lost one
	Socket                    = "overlord.sock"
	Address                   = "address"
	AsidePrefix               = "replaced-" // plus a time: the state that a restore has replaced
	Policy                    = "policy.yaml"
	PolicyMark                = "had-policy"     // the stored policy that this host's file was; no backup may contain it
	CacheSections             = "blobs.sections" // empty: the cache keeps the files of each operator apart
	Inherited                 = "inherited"      // JSON: the settings.OrderKeys of the host that this one joined
)

// Files that exist only after an outage of the store. No backup contains them.
const (
	Stops        = "stops"         // JSON: the unstoredstops.Note of each stop that is in force, but not stored yet
	DamagedStops = "stops.damaged" // such a file that could not be applied
)

// Additional files of a sub-overlord.
const (
	Parent  = "parent"  // JSON: core.Parent
	LogCert = "log.crt" // the root's statement about the log key
	Agent   = "minion"  // state directory of the embedded agent
)

// RequireFresh refuses a state directory that an overlord has used. The error names the option flag.
func RequireFresh(dir *pki.Dir, flag string) error {
	for _, name := range []string{RootKey, RootCert, IssuingKey, TLSKey, TLSCert, LogKey, Store} {
		switch _, err := dir.Root().Stat(name); {
		case err == nil:
			return fmt.Errorf("%[1]s: the state directory %[2]s already contains an overlord's state (%[3]s); "+
				"--%[1]s requires an unused directory; specify another with --state, or start without --%[1]s",
				flag, dir.Path(), name)
		case !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("read the state directory: %w", err)
		}
	}
	return nil
}
