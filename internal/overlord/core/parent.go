package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/settings"
	"dominion/internal/overlord/statedir"
	"dominion/internal/pki"
)

// Parent is the overlord above this one. What is exported is kept on disk.
type Parent struct {
	Address  string `json:"address"`             // host:port; commas between several hosts of it
	Pin      string `json:"pin"`                 // of the root
	Name     string `json:"name,omitempty"`      // empty until it has granted our certificate
	RootHost string `json:"root_host,omitempty"` // who holds the root's key, as the parent said

	Agent *minion.Embedded
}

// OpenParent says whether a state directory is a sub-overlord's, and makes a fresh
// one so when cfg names a parent; nil: it is not.
func OpenParent(dir *pki.Dir, cfg settings.Config) (*Parent, error) {
	b, err := dir.ReadFile(statedir.Parent)
	if errors.Is(err, fs.ErrNotExist) {
		if cfg.Parent == "" {
			return nil, nil
		}
		if err := statedir.RequireFresh(dir, "parent"); err != nil {
			return nil, err
		}
		p := new(Parent)
		p.Address, p.Pin = cfg.Parent, cfg.Pin
		return p, p.Save(dir)
	}
	if err != nil {
		return nil, err
	}
	p := new(Parent)
	if err := json.Unmarshal(b, p); err != nil {
		return nil, fmt.Errorf("read %s: %w", statedir.Parent, err)
	}
	switch {
	case cfg.Parent == "":
	case cfg.Pin != p.Pin:
		return nil, fmt.Errorf("pin: this state directory (%s) belongs to an overlord under the root %s, not %s; to join another fleet, give a fresh one with --state",
			dir.Path(), p.Pin, cfg.Pin)
	case cfg.Parent != p.Address:
		p.Address = cfg.Parent
		return p, p.Save(dir)
	}
	return p, nil
}

func (p *Parent) Save(dir *pki.Dir) error {
	b, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("encode %s: %w", statedir.Parent, err)
	}
	return dir.WriteFile(statedir.Parent, b)
}

// Status is what the API shows; nil for an overlord without a parent.
func (p *Parent) Status() *apipb.Parent {
	if p == nil {
		return nil
	}
	since, ok := p.Agent.Connected()
	return &apipb.Parent{Name: p.Name, Address: p.Address, Connected: ok, SinceMs: apipb.Millis(since)}
}
