// Package bmc switches machines on and off through their baseboard management controllers. It speaks Redfish
// itself, and IPMI 2.0 through ipmitool. A password appears in no argument and in no error.
package bmc

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"dominion/internal/await"
	"dominion/internal/truncate"
)

// Action is what an operator wants of a BMC.
type Action string

// The actions. Off and Cycle cut the power without asking the operating system.
const (
	Status  Action = "status"
	TurnOn  Action = "on"
	TurnOff Action = "off"
	Cycle   Action = "cycle" // a machine that is off is switched on
)

// Valid reports whether a is an action.
func (a Action) Valid() bool { return a == Status || a == TurnOn || a == TurnOff || a == Cycle }

// State is the power state of a machine.
type State string

// The states. Redfish also reports a change that is in progress.
const (
	On         State = "on"
	Off        State = "off"
	TurningOn  State = "turning on"
	TurningOff State = "turning off"
)

// Controller is one BMC with its credentials.
type Controller struct {
	Address  Address
	User     string
	Password string
	Pin      string // as ParsePin returns it; empty: one of the system's CAs must have signed the certificate

	Timeout time.Duration // for one action; zero: 90 s
	Pause   time.Duration // between two questions for the state, and between off and on; zero: 1 s
}

// Limits of credentials, in bytes.
const (
	maxIPMIUser     = 16
	maxIPMIPassword = 20
	maxCredential   = 256
)

// Check refuses credentials that the protocol cannot carry. Empty ones pass.
func (c Controller) Check() error {
	ipmi := c.Address.Protocol == IPMI
	switch {
	case strings.ContainsFunc(c.User+c.Password, unicode.IsControl):
		return errors.New("the user and the password of a BMC cannot hold line ends or other control characters")
	case ipmi && (len(c.User) > maxIPMIUser || len(c.Password) > maxIPMIPassword):
		return fmt.Errorf("IPMI allows %d bytes for the user and %d for the password", maxIPMIUser, maxIPMIPassword)
	case ipmi && c.Pin != "":
		return errors.New("IPMI has no certificate, so it takes no bmc_pin")
	case len(c.User) > maxCredential || len(c.Password) > maxCredential:
		return fmt.Errorf("the user and the password of a BMC have at most %d bytes each", maxCredential)
	case !ipmi && strings.Contains(c.User, ":"):
		return errors.New("the user of a Redfish BMC cannot hold a colon")
	}
	return nil
}

// A driver speaks one protocol.
type driver interface {
	state(ctx context.Context) (State, error)
	// turn asks for On or Off. state has been called before.
	turn(ctx context.Context, to State) error
}

// Do performs an action. It returns when the BMC reports the wanted state.
func (c Controller) Do(ctx context.Context, action Action) (State, error) {
	if c.Timeout == 0 {
		c.Timeout = 90 * time.Second
	}
	if c.Pause == 0 {
		c.Pause = time.Second
	}
	ctx, cancel := context.WithTimeoutCause(ctx, c.Timeout, fmt.Errorf("timeout after %s", c.Timeout))
	defer cancel()
	var d driver = ipmitool{c}
	if c.Address.Protocol == Redfish {
		r := newRedfish(c)
		defer r.client.CloseIdleConnections()
		d = r
	}
	state, err := d.state(ctx)
	if err != nil || action == Status {
		return state, err
	}
	if action != TurnOn && state != Off {
		if err := c.reach(ctx, d, Off); err != nil {
			return "", err
		}
		state = Off
	}
	if action == TurnOff || state == On {
		return state, nil
	}
	if action == Cycle { // not every BMC has a command for a cycle, but all have these two
		err = await.Sleep(ctx, c.Pause)
	}
	if err == nil {
		err = c.reach(ctx, d, On)
	}
	if err != nil && action == Cycle {
		return "", fmt.Errorf("the power is off, and switching it on failed: %w", err)
	}
	if err != nil {
		return "", err
	}
	return On, nil
}

// turnTries is how often a BMC may refuse a change. Many are busy for a moment after the last one.
const turnTries = 5

// reach asks for a state and waits for it.
func (c Controller) reach(ctx context.Context, d driver, want State) error {
	for refusals, accepted := 0, false; ; {
		var refusal error
		if !accepted {
			refusal = d.turn(ctx, want)
			accepted = refusal == nil
		}
		if state, err := d.state(ctx); err == nil && state == want {
			return nil
		}
		if refusals++; refusal != nil && (refusals == turnTries || errors.Is(refusal, errForbidden)) {
			return refusal
		}
		if await.Sleep(ctx, c.Pause) != nil {
			return fmt.Errorf("the BMC does not report the power as %s: %w", want, context.Cause(ctx))
		}
	}
}

// errForbidden is wrapped when another try is useless, and may lock the account.
var errForbidden = errors.New("the BMC refuses the user or the password")

// quote makes one short line of a BMC's own words, without the password.
func (c Controller) quote(text string) string {
	if c.Password != "" {
		basic := base64.StdEncoding.EncodeToString([]byte(c.User + ":" + c.Password))
		text = strings.NewReplacer(basic, "***", c.Password, "***").Replace(text)
	}
	return truncate.Line(text, 200)
}
