package cluster

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"dominion/call"
	"dominion/internal/text/input"
)

// Ganeti's port range for DRBD, and the size of DRBD's metadata in MiB.
const (
	firstPort = 11000
	lastPort  = 14999
	metaSize  = 128
)

// maxDisk is the size of the largest disk in MiB: 1 EiB.
const maxDisk = 1 << 40

// drbd is the logical id of a DRBD disk.
type drbd struct {
	A, B           string // node keys
	Port           int64
	MinorA, MinorB int64
	Secret         string
}

// drbdOf returns a disk's DRBD id, or nil if it has none.
func drbdOf(o *object) (*drbd, error) {
	if o.text("dev_type") != "drbd" || absent(o.get("logical_id")) {
		return nil, nil
	}
	list, err := elements(o.get("logical_id"))
	if err != nil || len(list) != 6 {
		return nil, fmt.Errorf("logical_id: %.60s is not valid for DRBD; expected a list of six values",
			o.get("logical_id"))
	}
	var d drbd
	for i, to := range []any{&d.A, &d.B, &d.Port, &d.MinorA, &d.MinorB, &d.Secret} {
		if err := json.Unmarshal(list[i], to); err != nil {
			return nil, fmt.Errorf("logical_id: %w", err)
		}
	}
	return &d, nil
}

// other returns the peer of a node.
func (d *drbd) other(node string) string {
	if d.A == node {
		return d.B
	}
	return d.A
}

func (d *drbd) encode() raw { return encode([]any{d.A, d.B, d.Port, d.MinorA, d.MinorB, d.Secret}) }

// place sets an instance's nodes and disks from c. Disks that need not move stay as they are. For example,
// a failover to the secondary changes only the instance's primary node, as in Ganeti.
func (e *edit) place(o *object, c InstanceChange) error {
	if c.Primary == nil && c.Secondary == nil && c.Disks == nil {
		return nil
	}
	now := e.next.instance("", o)
	keys := diskKeys(o)
	primary, secondary := o.text("primary_node"), e.next.secondary(o)
	var err error
	if c.Primary != nil {
		was := primary
		if primary, err = e.findNode(*c.Primary); err != nil {
			return err
		}
		if primary == secondary { // the nodes swap roles
			secondary = was
		}
	}
	if c.Secondary != nil {
		if secondary = ""; *c.Secondary != "" {
			if secondary, err = e.findNode(*c.Secondary); err != nil {
				return err
			}
		}
	}
	if primary == secondary {
		return call.Errorf(call.Invalid, "the secondary node must differ from the primary one")
	}
	o.set("primary_node", encode(primary))
	sizes := now.Disks
	if c.Disks != nil {
		sizes = *c.Disks
	} else if len(sizes) != len(keys) {
		return call.Errorf(call.Conflict, "a disk of instance %s is missing from the cluster data; specify all its "+
			"disks again with --disk", o.text("name"))
	}
	return e.setDisks(o, keys, primary, secondary, sizes)
}

// secondary returns the key of an instance's secondary node, or "" if it has none.
func (d *Document) secondary(o *object) string {
	for _, key := range diskKeys(o) {
		if disk := d.disks.get(key); disk != nil {
			if id, _ := drbdOf(disk); id != nil {
				return id.other(o.text("primary_node"))
			}
		}
	}
	return ""
}

// setDisks sets an instance's disks. It keeps the disks that already match.
func (e *edit) setDisks(o *object, keys []string, primary, secondary string, sizes []uint64) error {
	if len(sizes) > MaxDisks {
		return call.Errorf(call.Invalid, "too many disks: %d (the limit is %d)", len(sizes), MaxDisks)
	}
	out, gone := make([]string, len(sizes)), keys[min(len(sizes), len(keys)):]
	for i, size := range sizes {
		if size == 0 || size > maxDisk {
			return call.Errorf(call.Invalid, "%d MiB is not a valid disk size", size)
		}
		key := ""
		if i < len(keys) {
			key = keys[i]
		}
		if e.next.fits(key, primary, secondary, size) {
			out[i] = key
			continue
		}
		if key != "" {
			gone = append(slices.Clone(gone), key)
		}
	}
	e.dropDisks(gone)
	for i, size := range sizes {
		if out[i] == "" {
			var err error
			if out[i], err = e.newDisk(i, primary, secondary, size); err != nil {
				return err
			}
		}
	}
	o.set("disks", encode(out))
	return nil
}

// fits reports whether an existing disk has the given nodes and size.
func (d *Document) fits(key, primary, secondary string, size uint64) bool {
	o := d.disks.get(key)
	if o == nil || uint64(o.integer("size")) != size {
		return false
	}
	nodes := nodesOf(o)
	if x, _ := drbdOf(o); x != nil {
		return x.A == primary && x.B == secondary || x.A == secondary && x.B == primary
	}
	return secondary == "" && (len(nodes) == 0 || slices.Contains(nodes, primary))
}

// nodesOf returns the keys of a disk's nodes.
func nodesOf(o *object) []string {
	var nodes []string
	_ = json.Unmarshal(o.get("nodes"), &nodes) // nil unless it is a list of strings
	return nodes
}

// diskObject is a disk as Ganeti writes it.
type diskObject struct {
	DevType   string       `json:"dev_type"`
	LogicalID raw          `json:"logical_id"`
	Children  []diskObject `json:"children"`
	Nodes     []string     `json:"nodes"`
	IVName    string       `json:"iv_name"`
	Size      uint64       `json:"size"`
	Mode      string       `json:"mode"`
	Params    struct{}     `json:"params"`
	UUID      string       `json:"uuid"`
	Serial    int          `json:"serial_no"`
	CTime     raw          `json:"ctime"`
	MTime     raw          `json:"mtime"`
}

// volume returns a new logical volume.
func (e *edit) volume(name string, nodes []string, iv string, size uint64) diskObject {
	vg := cmp.Or(e.next.cluster.text("volume_group_name"), "xenvg")
	return diskObject{
		DevType: "plain", LogicalID: encode([]string{vg, name}), Children: []diskObject{}, Nodes: nodes, IVName: iv, Size: size, Mode: "rw",
		UUID: newUUID(), Serial: 1, CTime: e.now, MTime: e.now,
	}
}

// newDisk creates an instance's disk with the given index. It is a plain volume or, with a secondary node,
// DRBD over two volumes.
func (e *edit) newDisk(number int, primary, secondary string, size uint64) (string, error) {
	iv := "disk/" + strconv.Itoa(number)
	base := newUUID() + ".disk" + strconv.Itoa(number)
	if secondary == "" {
		d := e.volume(base, []string{primary}, iv, size)
		e.add(e.next.disks, d.UUID, d)
		return d.UUID, nil
	}
	port, err := e.newPort()
	if err != nil {
		return "", err
	}
	used := e.next.minors()
	var secret [20]byte
	rand.Read(secret[:]) // never fails (crypto/rand since Go 1.24)
	nodes := []string{primary, secondary}
	id := drbd{A: primary, B: secondary, Port: port, MinorA: lowest(used[primary]), MinorB: lowest(used[secondary]), Secret: hex.EncodeToString(secret[:])}
	d := diskObject{
		DevType: "drbd", LogicalID: id.encode(), Nodes: nodes, IVName: iv, Size: size, Mode: "rw", UUID: newUUID(), Serial: 1, CTime: e.now, MTime: e.now,
		Children: []diskObject{e.volume(base+"_data", nodes, iv, size), e.volume(base+"_meta", nodes, iv, metaSize)},
	}
	e.add(e.next.disks, d.UUID, d)
	return d.UUID, nil
}

// lowest returns the lowest unused number.
func lowest(used map[int64]bool) int64 {
	var n int64
	for used[n] {
		n++
	}
	return n
}

// minors returns the DRBD minors that each node uses.
func (d *Document) minors() map[string]map[int64]bool {
	out := make(map[string]map[int64]bool)
	var note func(o *object)
	note = func(o *object) {
		if x, _ := drbdOf(o); x != nil {
			for node, minor := range map[string]int64{x.A: x.MinorA, x.B: x.MinorB} {
				if out[node] == nil {
					out[node] = make(map[int64]bool)
				}
				out[node][minor] = true
			}
		}
		below, _ := children(o) // validated by check
		for _, c := range below {
			note(c)
		}
	}
	for _, x := range d.disks.order {
		note(x.obj)
	}
	return out
}

// ports returns the pool of released ports. It returns false for an unknown format, which must be left
// alone.
func (d *Document) ports() ([]int64, bool) {
	var pool []int64
	err := json.Unmarshal(d.cluster.get("tcpudp_port_pool"), &pool)
	return pool, err == nil
}

// newPort allocates a released port, or else the next unused one.
func (e *edit) newPort() (int64, error) {
	c := e.next.cluster
	e.changed = true
	if pool, ok := e.next.ports(); ok && len(pool) > 0 {
		c.set("tcpudp_port_pool", encode(pool[1:]))
		return pool[0], nil
	}
	port := max(c.integer("highest_used_port")+1, firstPort)
	if port > lastPort {
		return 0, call.Errorf(call.TooMany, "all DRBD ports up to %d are in use", lastPort)
	}
	c.set("highest_used_port", encode(port))
	return port, nil
}

// dropDisks removes disks and releases their ports.
func (e *edit) dropDisks(keys []string) {
	c := e.next.cluster
	var there []string
	for _, key := range keys {
		o := e.next.disks.get(key)
		if o == nil {
			continue
		}
		there = append(there, key)
		if x, _ := drbdOf(o); x != nil {
			if pool, ok := e.next.ports(); ok && !slices.Contains(pool, x.Port) {
				c.set("tcpudp_port_pool", encode(append(pool, x.Port)))
			}
		}
	}
	e.removeAll(e.next.disks, there)
}

// usedNodes returns the keys of the nodes that have instances or disks.
func (d *Document) usedNodes() map[string]bool {
	used := make(map[string]bool)
	for _, x := range d.instances.order {
		used[x.obj.text("primary_node")] = true
	}
	for _, x := range d.disks.order {
		for _, n := range nodesOf(x.obj) {
			used[n] = true
		}
		if id, _ := drbdOf(x.obj); id != nil {
			used[id.A], used[id.B] = true, true
		}
	}
	return used
}

// ParseSize parses a disk size such as "512", "20G" or "1T", and returns it in MiB. The default unit is
// MiB.
func ParseSize(s string) (uint64, error) {
	n, err := input.MiB(s)
	if err != nil || n == 0 || uint64(n) > maxDisk {
		return 0, call.Errorf(call.Invalid, "%.30q is not a valid size; use a number of MiB, or a size such as 20G "+
			"or 1T", s)
	}
	return uint64(n), nil
}
