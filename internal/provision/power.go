package provision

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"dominion/internal/provision/bmc"
)

// BMC says how the overlord reaches a node's baseboard management controller.
type BMC struct {
	URL      string // as bmc.Address prints it; empty: the node has none
	User     string
	Pin      string // of a Redfish certificate; empty: none
	Password []byte // encrypted, and bound to the host and the port of URL; empty: none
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

// origin returns the protocol, the host and the port of the BMC.
func (b *BMC) origin() string {
	addr, _ := bmc.ParseAddress(b.URL) // It was checked before it was stored.
	return addr.Origin()
}

// sealPassword binds a password to the host that it was given for.
func (s *Service) sealPassword(b *BMC, password []byte) {
	b.Password = s.cfg.Sealer.Seal([]byte("bmc "+b.origin()), password)
}

// openPassword decrypts a password. An earlier release bound it to the whole URL, which wholeURL reports.
func (s *Service) openPassword(b *BMC) (password []byte, wholeURL bool, err error) {
	if password, err = s.cfg.Sealer.Open([]byte("bmc "+b.origin()), b.Password); err == nil {
		return password, false, nil
	}
	password, err = s.cfg.Sealer.Open([]byte("bmc "+b.URL), b.Password)
	return password, err == nil, err
}

// changeBMC applies c.
func (s *Service) changeBMC(n *Node, c BMCChange) (err error) {
	if c == (BMCChange{}) {
		return nil
	}
	b := &n.BMC
	if c.URL != nil {
		if err := s.setURL(b, strings.ReplaceAll(*c.URL, NamePlaceholder, n.Name)); err != nil {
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
	} else if old, _, err := s.openPassword(b); err != nil || string(old) != password {
		s.sealPassword(b, []byte(password))
	}
	return nil
}

// setURL changes the address. Another host drops the password and the pin, so that nobody can have the password sent
// elsewhere. Another path or option keeps them.
func (s *Service) setURL(b *BMC, text string) error {
	if text == "" {
		*b = BMC{}
		return nil
	}
	addr, err := bmc.ParseAddress(text)
	if err != nil || addr.String() == b.URL {
		return err
	}
	if addr.Origin() != b.origin() {
		*b = BMC{User: b.User}
	} else if password, wholeURL, _ := s.openPassword(b); wholeURL {
		s.sealPassword(b, password)
	}
	b.URL = addr.String()
	return nil
}

// controller returns the BMC of a node, with its password.
func (s *Service) controller(n *Node) (c bmc.Controller, err error) {
	login := fmt.Sprintf("dominion node set %s bmc_user=USER bmc_password=@FILE", n.Name)
	switch {
	case n.BMC.URL == "":
		return c, fmt.Errorf("the node has no BMC address; run: %s bmc=ipmi://HOST", login)
	case n.BMC.User == "" || len(n.BMC.Password) == 0:
		return c, fmt.Errorf("the node's BMC user or password is not set; run: %s", login)
	}
	password, _, err := s.openPassword(&n.BMC)
	if err != nil {
		return c, fmt.Errorf("this overlord cannot decrypt the node's BMC password; run: %s", login)
	}
	addr, err := bmc.ParseAddress(n.BMC.URL)
	return bmc.Controller{Address: addr, User: n.BMC.User, Password: string(password), Pin: n.BMC.Pin}, err
}

// PowerResult is a node's power state after an action, or the error.
type PowerResult struct {
	Node    string
	State   bmc.State
	Err     error
	Begun   bool // PowerLog.BeginCycle was called for the node.
	LeftOff bool // A cycle has failed, and the machine is off or may be.
}

// PowerLog keeps what a power action does. Its methods are called from many goroutines.
type PowerLog interface {
	// CheckRight returns an error if the action's operator has lost the right to it.
	CheckRight() error
	// BeginCycle durably notes that a node may be switched off from now on. After an error it is not.
	BeginCycle(ctx context.Context, node string) error
	// Record gets each node's result once.
	Record(results ...PowerResult)
}

// The overlord begins with only a few BMCs at once. A slow one gives up its place among those, so that it delays
// nobody.
const (
	maxNewBMCs = 64
	slowAfter  = 2 * time.Second
	maxBMCs    = 512 // This includes the slow ones. Each takes a connection or a process.
)

// Power performs an action on the BMCs of nodes. It records each node's result and then sends it to results, which
// must have room for all. When ctx ends, it skips the nodes that it has not begun with. It finishes the others unless
// life ends, because half a cycle would leave a machine off.
func (s *Service) Power(
	ctx, life context.Context, nodes []Node, action bmc.Action, log PowerLog, results chan<- PowerResult,
) {
	var running sync.WaitGroup
	defer running.Wait()
	for len(nodes) > 0 {
		release, err := s.takeBMCSlot(ctx)
		if err != nil {
			break
		}
		n := &nodes[0]
		nodes = nodes[1:]
		running.Go(func() {
			defer release()
			results <- s.powerOne(ctx, life, n, action, log)
		})
	}
	if len(nodes) == 0 {
		return
	}
	skipped := make([]PowerResult, len(nodes))
	for i := range nodes {
		skipped[i] = PowerResult{Node: nodes[i].Name, Err: errSkipped(context.Cause(ctx))}
	}
	log.Record(skipped...)
	for _, r := range skipped {
		results <- r
	}
}

func errSkipped(cause error) error {
	if errors.Is(cause, context.Canceled) {
		return errors.New("skipped: the command was interrupted")
	}
	return fmt.Errorf("skipped: %w", cause)
}

// takeBMCSlot waits until the overlord may begin with one more BMC.
func (s *Service) takeBMCSlot(ctx context.Context) (release func(), err error) {
	if err := s.newBMCs.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	makeRoom := sync.OnceFunc(func() { s.newBMCs.Release(1) })
	if err := s.bmcs.Acquire(ctx, 1); err != nil {
		makeRoom()
		return nil, err
	}
	slow := time.AfterFunc(slowAfter, makeRoom)
	return func() {
		slow.Stop()
		makeRoom()
		s.bmcs.Release(1)
	}, nil
}

// AwaitPower waits until no BMC is in use or ctx ends.
func (s *Service) AwaitPower(ctx context.Context) {
	if s.bmcs.Acquire(ctx, maxBMCs) == nil {
		s.bmcs.Release(maxBMCs)
	}
}

// powerOne performs the action on one node. The BMC stays taken until the result is recorded, so that the records of
// two actions keep their order.
func (s *Service) powerOne(ctx, life context.Context, n *Node, action bmc.Action, log PowerLog) PowerResult {
	r := PowerResult{Node: n.Name}
	c, err := s.controller(n)
	switch denied := log.CheckRight(); {
	case denied != nil:
		r.Err = errSkipped(denied)
	case err != nil:
		r.Err = err
	case action == bmc.Status:
		r.State, r.Err = c.Do(ctx, action)
	case !s.switching.Take(n.BMC.URL, maxBMCs, 1):
		r.Err = errors.New("another power action is running on the node's BMC")
	default:
		defer s.switching.Free(n.BMC.URL)
		if r.Begun = action == bmc.Cycle; r.Begun {
			err = log.BeginCycle(ctx, n.Name)
		}
		if err != nil {
			r.Err = errSkipped(err)
		} else {
			r.State, r.Err = c.Do(life, action)
		}
	}
	r.addNextStep(life)
	log.Record(r)
	return r
}

// addNextStep completes an error with what the operator can do about it.
func (r *PowerResult) addNextStep(life context.Context) {
	if e, ok := errors.AsType[*bmc.LeftOffError](r.Err); ok {
		if life.Err() != nil {
			e.Err = errors.New("the overlord stopped during the cycle")
		}
		r.LeftOff, r.Err = true, fmt.Errorf("%w; run: dominion node power on %s", e, r.Node)
	} else if e, ok := errors.AsType[*bmc.UntrustedError](r.Err); ok {
		r.Err = fmt.Errorf("%w; if the BMC's own web page shows this fingerprint, run: dominion node set %s bmc_pin=%s",
			r.Err, r.Node, e.Pin)
	}
}
