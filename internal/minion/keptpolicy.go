package minion

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"dominion/internal/sys/statefile"
	"dominion/internal/trust/policy"
)

// FileKeptPolicy is a copy of the policy in force. It stands in for a policy file that is lost.
var FileKeptPolicy = statefile.Declare[policy.Policy]("policy.kept", statefile.DoNotStart, statefile.OfMachine)

// openPolicy returns the policy with which the agent starts, or nil if it has never had one.
func (d *daemon) openPolicy() (*policy.Policy, error) {
	p, err := d.cfg.readPolicy()
	if err != nil {
		return nil, err
	}
	if p == nil {
		return policy.Load(filepath.Join(d.cfg.State, FileKeptPolicy.Name))
	}
	if err := d.keepPolicy(p); err != nil { // The agent must start on a full disk too.
		d.log.Warn("cannot keep a copy of the policy", "error", err)
	}
	return p, nil
}

// keepPolicy makes the copy equal to p, which may be nil.
func (d *daemon) keepPolicy(p *policy.Policy) error {
	if p == nil {
		return d.dir.Remove(FileKeptPolicy.Name)
	}
	if kept, err := FileKeptPolicy.Read(d.dir); err == nil && bytes.Equal(kept, p.Text()) {
		return nil
	}
	return FileKeptPolicy.Write(d.dir, p.Text())
}

func (d *daemon) lacksPolicyFile() bool {
	_, err := os.Lstat(d.cfg.policy)
	return errors.Is(err, fs.ErrNotExist)
}

func (d *daemon) hasLostPolicyFile() bool { return d.agent.Policy() != nil && d.lacksPolicyFile() }

func (d *daemon) describeLostPolicyFile() string {
	return fmt.Sprintf("%s is missing, and the last policy stays in force; copy %s there, or allow everything with: "+
		"dominion reload --without-policy", d.cfg.policy, filepath.Join(d.cfg.State, FileKeptPolicy.Name))
}
