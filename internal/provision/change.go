package provision

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/target"
)

// Change is an operator's edit of nodes. A nil field stays unchanged.
type Change struct {
	MACs        []string // all of the node's; each element may be a list for ParseMACs, with MAC=ADDRESS for a card
	IP          *string  // empty: none
	Group       *string  // empty: none
	VNFS        *string  // empty: none
	Enabled     *bool
	Debug       *int
	Boot        *Boot
	Description *string
	BMC         BMCChange

	// Confirmed is the number that Set needs to arm several enrolled machines.
	Confirmed int

	cardIPs map[string]string // check moves the addresses out of MACs to here
}

// setsProvision reports whether the change sets the boot mode BootProvision.
func (c *Change) setsProvision() bool { return c.Boot != nil && *c.Boot == BootProvision }

// maxDescription is how long a description may be, in bytes.
const maxDescription = 1000

// check validates and normalises the fields. Code: Invalid.
func (c *Change) check() error {
	if err := c.normalise(); err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	return nil
}

func (c *Change) normalise() (err error) {
	if c.MACs != nil {
		if c.MACs, c.cardIPs, err = parseCards(strings.Join(c.MACs, ",")); err != nil {
			return err
		}
	}
	if c.IP != nil && *c.IP != "" {
		ip, err := parseIP(*c.IP)
		if err != nil {
			return err
		}
		c.IP = &ip
	}
	if c.Group != nil && *c.Group != "" {
		g, err := target.GroupName(*c.Group)
		if err != nil {
			return err
		}
		c.Group = &g
	}
	if c.VNFS != nil {
		if _, err := ParseVNFS(*c.VNFS); err != nil {
			return err
		}
	}
	switch {
	case c.Debug != nil && (*c.Debug < 0 || *c.Debug > 9):
		return fmt.Errorf("debug level %d is out of range; use 0 to 9", *c.Debug)
	case c.Boot != nil && !c.Boot.Valid():
		return fmt.Errorf("%.40q is not a valid boot mode; use provision, local or hold", string(*c.Boot))
	case c.Description != nil && len(*c.Description) > maxDescription:
		return fmt.Errorf("the description is too long: %d bytes (the limit is %d)",
			len(*c.Description), maxDescription)
	}
	return nil
}

// checkShared refuses to give several nodes a value that only one can have. Code: Invalid.
func (c *Change) checkShared(nodes int) error {
	switch {
	case nodes < 2:
	case c.MACs != nil || c.IP != nil && *c.IP != "":
		return call.Errorf(call.Invalid, "mac and ip can be set for only one node at a time, but the target has %d "+
			"nodes", nodes)
	case c.BMC.URL != nil && *c.BMC.URL != "" && !strings.Contains(*c.BMC.URL, NamePlaceholder):
		return call.Errorf(call.Invalid, "%d nodes cannot share a BMC; put %s into its address, as in bmc=ipmi://%[2]s-bmc", nodes, NamePlaceholder)
	}
	return nil
}

// String lists the changes as key=value, without the password.
func (c *Change) String() string {
	var b []string
	if c.MACs != nil {
		b = append(b, "mac="+strings.Join(c.MACs, ","))
	}
	b = appendPair(b, "ip", c.IP)
	if len(c.cardIPs) > 0 {
		b = append(b, "card_ips="+strings.Join(joinCardIPs(c.MACs, c.cardIPs), ","))
	}
	b = appendPair(b, "group", c.Group)
	b = appendPair(b, "vnfs", c.VNFS)
	b = appendPair(b, "enabled", c.Enabled)
	b = appendPair(b, "debug", c.Debug)
	b = appendPair(b, "boot", c.Boot)
	b = appendPair(b, "description", c.Description)
	b = appendPair(b, "bmc", c.BMC.URL)
	b = appendPair(b, "bmc_user", c.BMC.User)
	b = appendPair(b, "bmc_pin", c.BMC.Pin)
	if c.BMC.Password != nil {
		b = append(b, "bmc_password="+masked)
	}
	return strings.Join(b, " ")
}

// masked stands for a password.
const masked = "***"

func appendPair[T any](pairs []string, key string, value *T) []string {
	if value == nil {
		return pairs
	}
	return append(pairs, fmt.Sprintf("%s=%v", key, *value))
}

// differences lists the settings of n that differ from those of before, as key=value.
func differences(before, n *Node) (pairs []string) {
	add := func(key, was, is string) {
		if was != is {
			pairs = append(pairs, key+"="+is)
		}
	}
	add("mac", strings.Join(before.MACs(), ","), strings.Join(n.MACs(), ","))
	add("ip", addressText(before.IP), addressText(n.IP))
	add("card_ips", strings.Join(before.CardIPs, ","), strings.Join(n.CardIPs, ","))
	add("group", before.Group, n.Group)
	add("vnfs", before.VNFS, n.VNFS)
	add("enabled", strconv.FormatBool(before.Enabled), strconv.FormatBool(n.Enabled))
	add("debug", strconv.Itoa(before.Debug), strconv.Itoa(n.Debug))
	add("boot", string(before.DecideBoot()), string(n.DecideBoot()))
	add("desc", before.Description, n.Description)
	add("bmc", before.BMC.URL, n.BMC.URL)
	add("bmc_user", before.BMC.User, n.BMC.User)
	add("bmc_pin", before.BMC.Pin, n.BMC.Pin)
	switch {
	case slices.Equal(before.BMC.Password, n.BMC.Password):
	case len(n.BMC.Password) == 0:
		pairs = append(pairs, "bmc_password=")
	default:
		pairs = append(pairs, "bmc_password="+masked)
	}
	return pairs
}

// apply makes a checked change to n, and collects the change of its group in g. It stores nothing. Code:
// Invalid.
func (s *Service) apply(n *Node, c Change, g *regrouping) error {
	if err := n.changeCards(c); err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	if c.Group != nil && *c.Group != n.Group {
		g.move(n, *c.Group)
	}
	set(&n.VNFS, c.VNFS)
	set(&n.Enabled, c.Enabled)
	set(&n.Debug, c.Debug)
	set(&n.Description, c.Description)
	if c.Boot != nil {
		n.Boot, n.Failures, n.FailureReason = *c.Boot, 0, ""
		switch n.Boot {
		case BootProvision:
			n.Installed = time.Time{}
		case BootLocal:
			n.WasProvisioned = false
		}
	}
	if err := s.changeBMC(n, c.BMC); err != nil {
		return call.Errorf(call.Invalid, "%v", err)
	}
	return nil
}

func set[T any](to *T, v *T) {
	if v != nil {
		*to = *v
	}
}

// save stores a node that an operator has changed.
func save(tx Tx, before, n *Node) error {
	var err error
	switch {
	case endsBoot(before, n):
		err = endBoot(tx, n.Name)
	case before.Failures != n.Failures, before.VNFS != n.VNFS: // A boot of the old capsule must not stop the node.
		err = forgetFailures(tx, n.Name)
	}
	if err == nil && before.Stopped() && !n.Stopped() {
		err = tx.Alarm(n.Name, false, "an operator allowed the node to boot again")
	}
	if err != nil {
		return err
	}
	return tx.PutNode(*n)
}

// endsBoot reports whether an operator's change outdates the node's boot.
func endsBoot(before, n *Node) bool {
	hasNewMode := before.Boot != n.Boot || before.DecideBoot() != n.DecideBoot()
	return hasNewMode || before.Stopped() != n.Stopped() || lostMAC(before, n)
}

// forgetFailures makes the running boot of a node its first attempt.
func forgetFailures(tx Tx, name string) error {
	nonce, ok, err := tx.NonceOf(name)
	if err != nil || !ok {
		return err
	}
	nonce.Failures = 0
	return tx.PutNonce(nonce)
}

// lostMAC reports whether n lacks a MAC address that it had before.
func lostMAC(before, n *Node) bool {
	return slices.ContainsFunc(before.MACs(), func(hw string) bool { return !n.HasMAC(hw) })
}

// checkMACsFree refuses MAC addresses of other nodes than the named one. Code: Conflict.
func checkMACsFree(v View, name string, macs []string) error {
	for _, hw := range macs {
		other, ok, err := v.NodeOf(hw)
		if err != nil {
			return err
		}
		if ok && other.Name != name {
			return call.Errorf(call.Conflict, "%s", macInUse(&other, hw))
		}
	}
	return nil
}

func macInUse(owner *Node, hw string) string {
	text := fmt.Sprintf("node %q already has the MAC address %s", owner.Name, hw)
	if owner.held() {
		text += "; that node is still waiting for approval, and you can remove it with: dominion node remove " +
			owner.Name
	}
	return text
}

// checkIPsFree refuses fixed addresses of other nodes than the named one. Code: Conflict.
func checkIPsFree(v View, name string, ips []string) error {
	if len(ips) == 0 {
		return nil
	}
	all, err := v.Nodes()
	for i := range all {
		for _, ip := range all[i].fixedIPs() {
			if all[i].Name != name && slices.Contains(ips, ip) {
				return call.Errorf(call.Conflict, "node %q already has the address %s", all[i].Name, ip)
			}
		}
	}
	return err
}
