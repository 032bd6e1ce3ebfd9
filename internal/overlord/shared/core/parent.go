package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/trust/pki"
)

// Parent is the overlord above this one. Save keeps it on disk.
type Parent struct {
	Address  string `json:"address"`             // host:port; comma-separated if it has several hosts
	Pin      string `json:"pin"`                 // of the root
	Name     string `json:"name,omitempty"`      // empty until it has granted our certificate
	RootHost string `json:"root_host,omitempty"` // the overlord with the root's key, according to the parent

	Agent *minion.Embedded `json:"-"`
}

// OpenParent returns the parent of a sub-overlord's state directory, or nil if there is none. If cfg names
// a parent, a fresh directory becomes a sub-overlord's.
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
		return nil, fmt.Errorf("pin: this state directory (%s) belongs to the fleet with the pin %s, not %s; to "+
			"join another fleet, specify an empty directory with --state",
			dir.Path(), p.Pin, cfg.Pin)
	case cfg.Parent != p.Address:
		p.Address = cfg.Parent
		return p, p.Save(dir)
	}
	return p, nil
}

// Save writes p to the state directory.
func (p *Parent) Save(dir *pki.Dir) error {
	b, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("encode %s: %w", statedir.Parent, err)
	}
	return dir.WriteFile(statedir.Parent, b)
}

// CurrentAddress is Address, or the one that an order has put in its place.
func (p *Parent) CurrentAddress() string {
	if p.Agent == nil {
		return p.Address
	}
	return strings.Join(p.Agent.Addresses(), ",")
}

// Status describes the parent for the API. It returns nil if p is nil.
func (p *Parent) Status() *apipb.Parent {
	if p == nil {
		return nil
	}
	since, ok := p.Agent.Connected()
	return &apipb.Parent{Name: p.Name, Address: p.CurrentAddress(), Connected: ok, SinceMs: apipb.Millis(since)}
}
