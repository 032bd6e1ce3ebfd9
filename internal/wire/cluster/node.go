package cluster

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"dominion/call"
)

// These tags mark what this package may change automatically. An imported node has neither.
const (
	tagInventory = "dominion:inventory" // the node came from the inventory, and is removed with its machine
	tagLearnt    = "dominion:learnt"    // its primary address follows the source of its sessions
)

// Role is a node's role in the cluster.
type Role string

// The roles follow from Ganeti's flags. Drained takes precedence over offline, and offline over candidate.
const (
	Master    Role = "master"
	Candidate Role = "candidate"
	Regular   Role = "regular"
	Drained   Role = "drained"
	Offline   Role = "offline"
)

// Node is a node of a document.
type Node struct {
	UUID, Name string
	Primary    string // address
	Secondary  string
	Role       Role
	Candidate  bool // it should hold and serve the data, whatever its role; true for the master too
	Learnt     bool // its address follows its sessions
	Serial     uint64
}

// Nodes returns all nodes, sorted by name.
func (d *Document) Nodes() []Node {
	out := make([]Node, 0, len(d.nodes.order))
	for _, e := range d.nodes.order {
		out = append(out, d.node(e.name, e.obj))
	}
	slices.SortStableFunc(out, func(a, b Node) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func (d *Document) node(key string, o *object) Node {
	n := Node{
		UUID: key, Name: o.text("name"), Primary: o.text("primary_ip"), Secondary: o.text("secondary_ip"), Candidate: o.flag("master_candidate"),
		Learnt: hasTag(o, tagLearnt), Serial: uint64(o.integer("serial_no")), Role: Regular,
	}
	switch {
	case key == d.master():
		n.Role = Master
	case o.flag("drained"):
		n.Role = Drained
	case o.flag("offline"):
		n.Role = Offline
	case n.Candidate:
		n.Role = Candidate
	}
	return n
}

// master returns the key of the master node, which may not exist.
func (d *Document) master() string { return d.cluster.text("master_node") }

// Master returns the name of the master node, or "" if there is none.
func (d *Document) Master() string {
	if o := d.nodes.get(d.master()); o != nil {
		return o.text("name")
	}
	return ""
}

// Candidates returns the sorted machine names of the nodes that should hold the data.
func (d *Document) Candidates() []string {
	var out []string
	for _, e := range d.nodes.order {
		if !e.obj.flag("master_candidate") {
			continue
		}
		if name, err := call.ParseName(e.obj.text("name")); err == nil { // an invalid name cannot be one of our machines
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

func tagsOf(o *object) []string {
	var tags []string
	_ = json.Unmarshal(o.get("tags"), &tags) // a malformed list has none of our tags
	return tags
}

func hasTag(o *object, tag string) bool { return slices.Contains(tagsOf(o), tag) }

func setTag(o *object, tag string, on bool) {
	tags := tagsOf(o)
	if slices.Contains(tags, tag) == on {
		return
	}
	if on {
		tags = append(tags, tag)
		slices.Sort(tags)
	} else {
		tags = slices.DeleteFunc(tags, func(t string) bool { return t == tag })
	}
	if tags == nil {
		tags = []string{}
	}
	o.set("tags", encode(tags))
}

// find returns the key of the entry that name refers to. Like confd, it accepts the key, the full name, or
// a prefix of the name that ends before a dot.
func find(t *table, kind, name string) (string, error) {
	if t.get(name) != nil {
		return name, nil
	}
	var whole, short []string
	for _, e := range t.order {
		switch n := e.obj.text("name"); {
		case strings.EqualFold(n, name):
			whole = append(whole, e.name)
		case len(n) > len(name) && n[len(name)] == '.' && strings.EqualFold(n[:len(name)], name):
			short = append(short, e.name)
		}
	}
	if whole == nil {
		whole = short
	}
	switch {
	case name == "" || len(whole) == 0:
		return "", call.Errorf(call.NotFound, "the cluster has no %s %.260q", kind, name)
	case len(whole) > 1:
		return "", call.Errorf(call.Invalid, "%.260q matches %d %ss in the cluster; specify the full name",
			name, len(whole), kind)
	}
	return whole[0], nil
}

func (e *edit) findNode(name string) (string, error) { return find(e.next.nodes, "node", name) }

// SetMaster makes a node the master and, as Ganeti requires, a candidate.
func SetMaster(name string) Change {
	return func(e *edit) error {
		key, err := e.findNode(name)
		if err != nil {
			return err
		}
		if err := e.promote(key); err != nil {
			return err
		}
		c := e.next.cluster
		if e.next.master() == key {
			return nil
		}
		was := e.next.nodes.get(e.next.master())
		c.set("master_node", encode(key))
		e.changed = true
		e.followMaster(was)
		return nil
	}
}

// followMaster moves the cluster's address to the master, unless the cluster has a separate address. was
// is the previous master, or the master before its change.
func (e *edit) followMaster(was *object) {
	c, ip := e.next.cluster, e.next.cluster.text("master_ip")
	if ip != "" && (was == nil || ip != was.text("primary_ip")) {
		return
	}
	if o := e.next.nodes.get(e.next.master()); o != nil && o.text("primary_ip") != ip {
		c.set("master_ip", o.get("primary_ip"))
		e.changed = true
	}
}

// AddCandidates makes nodes candidates.
func AddCandidates(names ...string) Change {
	return func(e *edit) error {
		for _, name := range names {
			key, err := e.findNode(name)
			if err == nil {
				err = e.promote(key)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// promote makes a node a candidate.
func (e *edit) promote(key string) error {
	o := e.next.nodes.get(key)
	for _, flag := range []string{"offline", "drained"} {
		if o.flag(flag) {
			return call.Errorf(call.Conflict, "node %s is %s; first run: dominion cluster node set %[1]s --role "+
				"regular", o.text("name"), flag)
		}
	}
	switch {
	case o.flag("master_candidate"):
		return nil
	case !o.flag("master_capable"):
		return call.Errorf(call.Conflict, "node %s is marked as not capable of being a master", o.text("name"))
	}
	e.own(e.next.nodes, key).set("master_candidate", encode(true))
	return nil
}

// RemoveCandidates makes candidates regular nodes.
func RemoveCandidates(names ...string) Change {
	return func(e *edit) error {
		for _, name := range names {
			key, err := e.findNode(name)
			if err != nil {
				return err
			}
			if key == e.next.master() {
				return call.Errorf(call.Conflict, "node %s is the master, so it must remain a candidate; make "+
					"another node the master first: dominion cluster set-master NODE", e.next.Master())
			}
			if e.next.nodes.get(key).flag("master_candidate") {
				e.own(e.next.nodes, key).set("master_candidate", encode(false))
			}
		}
		return nil
	}
}

// NodeChange lists the changes to a node. A nil field stays unchanged.
type NodeChange struct {
	Primary   *string // an address, or "auto": the source address of its sessions
	Secondary *string // an address, or "auto": the primary one
	Role      *Role   // Regular, Drained or Offline
}

// Auto stands for an address that is derived automatically.
const Auto = "auto"

// ParseAddress returns the canonical form of a node's or instance's address. It refuses unspecified and
// multicast addresses, and addresses with a zone.
func ParseAddress(s string) (string, error) {
	a, err := netip.ParseAddr(s)
	a = a.Unmap()
	if err != nil || a.Zone() != "" || a.IsUnspecified() || a.IsMulticast() {
		return "", call.Errorf(call.Invalid, "%.100q is not a valid unicast IP address", s)
	}
	return a.String(), nil
}

// SetNode changes a node. An explicit address stays, wherever the machine connects from.
func SetNode(name string, c NodeChange) Change {
	return func(e *edit) error {
		key, err := e.findNode(name)
		if err != nil {
			return err
		}
		if err := e.setAddresses(key, c); err != nil {
			return err
		}
		if c.Role != nil {
			return e.setRole(key, *c.Role)
		}
		return nil
	}
}

func (e *edit) setAddresses(key string, c NodeChange) error {
	o := e.next.nodes.get(key)
	if c.Primary != nil {
		ip, learnt := o.text("primary_ip"), *c.Primary == Auto
		if !learnt {
			var err error
			if ip, err = ParseAddress(*c.Primary); err != nil {
				return err
			}
		}
		if ip != o.text("primary_ip") || learnt != hasTag(o, tagLearnt) {
			o = e.setPrimary(key, ip)
			setTag(o, tagLearnt, learnt)
		}
	}
	if c.Secondary == nil {
		return nil
	}
	ip := o.text("primary_ip")
	if *c.Secondary != Auto {
		var err error
		if ip, err = ParseAddress(*c.Secondary); err != nil {
			return err
		}
	}
	if ip != o.text("secondary_ip") {
		e.own(e.next.nodes, key).set("secondary_ip", encode(ip))
	}
	return nil
}

// setPrimary changes a node's primary address. The secondary and cluster addresses follow if they were
// equal to it.
func (e *edit) setPrimary(key, ip string) *object {
	before := e.next.nodes.get(key).clone()
	o := e.own(e.next.nodes, key)
	if before.text("secondary_ip") == before.text("primary_ip") {
		o.set("secondary_ip", encode(ip))
	}
	o.set("primary_ip", encode(ip))
	if key == e.next.master() {
		e.followMaster(before)
	}
	return o
}

func (e *edit) setRole(key string, r Role) error {
	o := e.next.nodes.get(key)
	switch {
	case r != Regular && r != Drained && r != Offline:
		return call.Errorf(call.Invalid, "role %.30q cannot be set here; use regular, drained or offline; for the "+
			"other roles, use: dominion cluster set-master, dominion cluster candidate", r)
	case key == e.next.master():
		return call.Errorf(call.Conflict, "node %s is the master; make another node the master first: dominion "+
			"cluster set-master NODE", o.text("name"))
	}
	for name, want := range map[string]bool{"master_candidate": false, "drained": r == Drained, "offline": r == Offline} {
		if o.flag(name) != want {
			o = e.own(e.next.nodes, key)
			o.set(name, encode(want))
		}
	}
	return nil
}

// RemoveNode removes a node that is not the master and has no instances.
func RemoveNode(name string) Change {
	return func(e *edit) error {
		key, err := e.findNode(name)
		if err != nil {
			return err
		}
		full := e.next.nodes.get(key).text("name")
		switch {
		case key == e.next.master():
			return call.Errorf(call.Conflict, "node %s is the master; make another node the master first: dominion "+
				"cluster set-master NODE", full)
		case e.next.usedNodes()[key]:
			return call.Errorf(call.Conflict, "node %s has instances or disks; move them first: dominion cluster instance set", full)
		}
		e.remove(e.next.nodes, key)
		return nil
	}
}

// Node looks up a node. If there is none, the error has the code NotFound.
func (d *Document) Node(name string) (Node, error) {
	key, err := find(d.nodes, "node", name)
	if err != nil {
		return Node{}, err
	}
	return d.node(key, d.nodes.get(key)), nil
}

// Address returns the cluster's address, or "" if it has none. It is the master's address, unless an
// imported file has another.
func (d *Document) Address() string { return d.cluster.text("master_ip") }
