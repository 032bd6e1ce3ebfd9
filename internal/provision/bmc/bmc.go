// Package bmc switches machines on and off through their baseboard management controllers. It speaks Redfish
// itself, and IPMI 2.0 through ipmitool. A password appears in no argument and in no error.
package bmc

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"

	"dominion/internal/text/truncate"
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

	Timeout time.Duration // for one action, and for each half of a cycle; zero: 90 s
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
		return errors.New("the BMC user and password must not contain line breaks or other control characters")
	case ipmi && (len(c.User) > maxIPMIUser || len(c.Password) > maxIPMIPassword):
		return fmt.Errorf("IPMI allows at most %d bytes for the user and %d for the password",
			maxIPMIUser, maxIPMIPassword)
	case ipmi && c.Pin != "":
		return errors.New("bmc_pin cannot be used with IPMI, which has no certificate")
	case len(c.User) > maxCredential || len(c.Password) > maxCredential:
		return fmt.Errorf("the BMC user or password is too long (the limit is %d bytes each)", maxCredential)
	case !ipmi && strings.Contains(c.User, ":"):
		return errors.New("a Redfish user name must not contain a colon")
	}
	return nil
}

// quote makes one short line of a BMC's own words, without the password.
func (c Controller) quote(text string) string {
	var pairs []string
	if p := c.Password; p != "" {
		inJSON, _ := json.Marshal(p) // A text cannot fail.
		for _, form := range []string{
			base64.StdEncoding.EncodeToString([]byte(c.User + ":" + p)), url.QueryEscape(p), url.PathEscape(p),
			unquote(string(inJSON)), unquote(strconv.Quote(p)), html.EscapeString(p), p,
		} {
			pairs = append(pairs, form, "***")
		}
	}
	mask := strings.NewReplacer(pairs...).Replace
	visible := strings.Map(func(r rune) rune {
		if !unicode.IsGraphic(r) { // This covers the marks that change the direction of writing.
			return ' '
		}
		return r
	}, mask(text))
	if strings.Contains(c.Password, " ") { // The new blanks may have completed it.
		visible = mask(visible)
	}
	return truncate.Line(visible, 300)
}

func unquote(s string) string { return s[1 : len(s)-1] }
