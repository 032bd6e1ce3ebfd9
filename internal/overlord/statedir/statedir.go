// Package statedir names the files in an overlord's state directory.
package statedir

import (
	"errors"
	"fmt"
	"io/fs"

	"dominion/internal/pki"
)

// Files of the state directory (design, section 16).
const (
	RootKey, RootCert         = "ca/root.key", "ca/root.crt"
	IssuingKey, IssuingCert   = "ca/issuing.key", "ca/issuing.crt"
	TLSKey, TLSCert           = "tls.key", "tls.crt"
	OperatorKey, OperatorCert = "operator.key", "operator.crt"
	FormerCerts               = "ca/former.crt" // issuing CAs with other keys
	Disowned                  = "ca/disowned"   // see disown
	LogKey                    = "log.key"
	Checkpoint                = "checkpoint"
	Store                     = "store.db"
	Socket                    = "overlord.sock"
	Address                   = "address"
	Policy                    = "policy.yaml"
)

// Files of a sub-overlord's state directory beside the others.
const (
	Parent  = "parent"  // JSON: parent
	LogCert = "log.crt" // the root's statement about the log key
	Agent   = "minion"  // of the agent that is embedded
)

// RequireFresh refuses a state directory in which an overlord has been; flag is what it is for.
func RequireFresh(dir *pki.Dir, flag string) error {
	for _, name := range []string{RootKey, RootCert, IssuingKey, TLSKey, TLSCert, LogKey, Store} {
		switch _, err := dir.Root().Stat(name); {
		case err == nil:
			return fmt.Errorf("%[1]s: the state directory %[2]s holds an overlord of its own already (%[3]s); --%[1]s is for a fresh one: give another with --state, or start without --%[1]s",
				flag, dir.Path(), name)
		case !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("look into the state directory: %w", err)
		}
	}
	return nil
}
