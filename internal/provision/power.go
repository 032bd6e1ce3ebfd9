package provision

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"dominion/api/auditpb"
	"dominion/internal/provision/bmc"
	"dominion/internal/truncate"
)

// BMC says how the overlord reaches a node's baseboard management controller.
type BMC struct {
	URL      string // as bmc.Address prints it; empty: the node has none
	User     string
	Pin      string // of a Redfish certificate; empty: none
	Password []byte // encrypted, and bound to URL; empty: none
}

// BMCChange is an edit of a BMC. A nil field stays unchanged, and an empty one is removed.
type BMCChange struct {
	URL      *string // may hold NamePlaceholder
	User     *string
	Password *string
	Pin      *string
}

// NamePlaceholder stands for the node's name in the URL of a BMC.
const NamePlaceholder = "{name}"

// Sealer encrypts the passwords of BMCs. seal.Key is the real one.
type Sealer interface {
	Seal(id, plain []byte) []byte
	Open(id, sealed []byte) ([]byte, error)
}

// sealID binds a password to the address that it was given for.
func (b *BMC) sealID() []byte { return []byte("bmc " + b.URL) }

// changeBMC applies c. A new address drops the password, so that nobody can have it sent to another host.
func (s *Service) changeBMC(n *Node, c BMCChange) (err error) {
	if c == (BMCChange{}) {
		return nil
	}
	b := &n.BMC
	if c.URL != nil {
		if err := b.setURL(strings.ReplaceAll(*c.URL, NamePlaceholder, n.Name)); err != nil {
			return err
		}
	}
	set(&b.User, c.User)
	if c.Pin != nil {
		if b.Pin, err = bmc.ParsePin(*c.Pin); err != nil {
			return err
		}
	}
	password := ""
	set(&password, c.Password)
	if b.URL == "" {
		if b.User != "" || b.Pin != "" || password != "" {
			return fmt.Errorf("node %q has no BMC address; set bmc=ipmi://HOST or bmc=redfish://HOST too", n.Name)
		}
		return nil
	}
	addr, err := bmc.ParseAddress(b.URL)
	if err == nil {
		err = bmc.Controller{Address: addr, User: b.User, Password: password, Pin: b.Pin}.Check()
	}
	if err != nil || c.Password == nil {
		return err
	}
	if password == "" {
		b.Password = nil
	} else if old, err := s.cfg.Sealer.Open(b.sealID(), b.Password); err != nil || string(old) != password {
		b.Password = s.cfg.Sealer.Seal(b.sealID(), []byte(password))
	}
	return nil
}

func (b *BMC) setURL(text string) error {
	if text == "" {
		*b = BMC{}
		return nil
	}
	addr, err := bmc.ParseAddress(text)
	if err == nil && addr.String() != b.URL {
		*b = BMC{URL: addr.String(), User: b.User}
	}
	return err
}

// controller returns the BMC of a node, with its password.
func (s *Service) controller(n *Node) (c bmc.Controller, err error) {
	login := fmt.Sprintf("dominion node set %s bmc_user=USER bmc_password=@FILE", n.Name)
	switch {
	case n.BMC.URL == "":
		return c, fmt.Errorf("it has no BMC; run: %s bmc=ipmi://HOST", login)
	case n.BMC.User == "" || len(n.BMC.Password) == 0:
		return c, fmt.Errorf("its BMC has no user or no password; run: %s", login)
	}
	password, err := s.cfg.Sealer.Open(n.BMC.sealID(), n.BMC.Password)
	if err != nil {
		return c, fmt.Errorf("this overlord cannot decrypt the password of its BMC; run: %s", login)
	}
	addr, err := bmc.ParseAddress(n.BMC.URL)
	return bmc.Controller{Address: addr, User: n.BMC.User, Password: string(password), Pin: n.BMC.Pin}, err
}

// PowerResult is a node's power state after an action, or the error.
type PowerResult struct {
	State bmc.State
	Err   error
}

// maxBMCs is the number of BMCs that the overlord talks to at once.
const maxBMCs = 64

// Power performs an action on the BMCs of nodes, and returns one result for each node. It records a change in the
// audit log before and after. When ctx ends, it skips the nodes that it has not begun with. It finishes the others
// unless life ends, because half a cycle would leave a machine off.
func (s *Service) Power(ctx, life context.Context, actor string, nodes []Node, action bmc.Action) ([]PowerResult, error) {
	err := s.auditPower(ctx, actor, "node.power", nodes, action, func(i int) string { return nodes[i].BMC.URL })
	if err != nil {
		return nil, err
	}
	out := make([]PowerResult, len(nodes))
	var running sync.WaitGroup
	for i := range nodes {
		if s.bmcs.Acquire(ctx, 1) != nil {
			out[i].Err = errors.New("skipped: the command was interrupted")
			continue
		}
		running.Go(func() {
			defer s.bmcs.Release(1)
			if action == bmc.Status {
				out[i].State, out[i].Err = s.powerOne(ctx, &nodes[i], action)
			} else {
				out[i].State, out[i].Err = s.powerOne(life, &nodes[i], action)
			}
		})
	}
	running.Wait()
	last, cancel := context.WithTimeout(life, recordTime)
	defer cancel()
	err = s.auditPower(last, actor, "node.power.result", nodes, action, func(i int) string {
		if out[i].Err != nil {
			return out[i].Err.Error()
		}
		return "the power is " + string(out[i].State)
	})
	if err != nil { // the operator still needs to know what happened
		s.cfg.Log.Error("results of a power action are not in the audit log", "action", action, "error", err)
	}
	return out, nil
}

func (s *Service) powerOne(ctx context.Context, n *Node, action bmc.Action) (bmc.State, error) {
	c, err := s.controller(n)
	if err != nil {
		return "", err
	}
	if action != bmc.Status {
		if !s.switching.Take(n.BMC.URL, maxBMCs, 1) {
			return "", errors.New("another power action is running on its BMC")
		}
		defer s.switching.Free(n.BMC.URL)
	}
	state, err := c.Do(ctx, action)
	if e, ok := errors.AsType[*bmc.UntrustedError](err); ok {
		err = fmt.Errorf("%w; if the BMC's own web page shows this fingerprint, run: dominion node set %s bmc_pin=%s", err, n.Name, e.Pin)
	}
	return state, err
}

// auditPower writes one record for each node, unless the action only reads.
func (s *Service) auditPower(ctx context.Context, actor, what string, nodes []Node, action bmc.Action, detail func(i int) string) error {
	if action == bmc.Status || len(nodes) == 0 {
		return nil
	}
	return s.cfg.Store.Update(ctx, func(tx Tx) error {
		for i := range nodes {
			err := tx.Audit(&auditpb.Record{
				TimeMs: s.cfg.Now().UnixMilli(), Actor: actor, Action: what, Subject: nodes[i].Name, Detail: truncate.Bytes(string(action)+": "+detail(i), maxAuditDetail),
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}
