package confd

import (
	"slices"
	"strconv"
)

// drbdList holds the comma-separated entries of a node's DRBD answer.
type drbdList struct {
	entries []byte
	// spoilt is set if the lookup of a node failed, which makes the answer an error. lost is the first
	// such node, and why is the lookup's result.
	spoilt bool
	lost   string
	why    int
}

// buildDRBD finds each node's DRBD minors, and its primary and secondary instances.
func (c *Cluster) buildDRBD() {
	byUUID := make(map[string][]int, len(c.nodes))
	for i := range c.nodes {
		byUUID[c.nodes[i].uuid] = append(byUUID[c.nodes[i].uuid], i)
	}
	for i := range c.instances {
		e := &c.instances[i]
		var nodes []string
		disks := unpackAll(e.disks)
		for _, d := range disks {
			switch a, b, ok := drbdNodes(d); {
			case !ok:
			case a == e.primary:
				nodes = append(nodes, b)
			default: // even if b is not the primary node, as in Ganeti
				nodes = append(nodes, a)
			}
		}
		if own := c.ownDisks(e); !slices.Equal(own, e.disks) {
			disks = unpackAll(own)
		}
		for n, d := range disks {
			c.addMinors(byUUID, e, "disk/"+strconv.Itoa(n), d)
		}
		if !e.hasPrimary {
			continue
		}
		for _, at := range byUUID[e.primary] {
			c.nodes[at].primary = append(c.nodes[at].primary, i)
		}
		slices.Sort(nodes)
		for _, uuid := range slices.Compact(nodes) {
			for _, at := range byUUID[uuid] {
				c.nodes[at].second = append(c.nodes[at].second, i)
			}
		}
	}
}

// drbdNodes returns the two nodes of a DRBD disk.
func drbdNodes(d *value) (a, b string, ok bool) {
	id := d.get("logical_id")
	if id == nil || d.member("dev_type") != "drbd" {
		return "", "", false
	}
	return id.items[0].text, id.items[1].text, true
}

// addMinors adds the minors of a disk and of its children.
func (c *Cluster) addMinors(byUUID map[string][]int, e *instanceEntry, name string, d *value) {
	if a, b, ok := drbdNodes(d); ok {
		id := d.get("logical_id").items
		c.addMinor(byUUID, e, name, a, id[3].text, b)
		if a != b {
			c.addMinor(byUUID, e, name, b, id[4].text, a)
		}
	}
	children := d.list("children")
	for i := range children {
		c.addMinors(byUUID, e, name, &children[i])
	}
}

func (c *Cluster) addMinor(byUUID map[string][]int, e *instanceEntry, disk, node, minor, peer string) {
	for _, at := range byUUID[node] {
		l := &c.nodes[at].drbd
		if l.spoilt {
			continue
		}
		self, other := c.nodeIndex.find(node), c.nodeIndex.find(peer)
		switch {
		case self < 0:
			l.spoilt, l.lost, l.why = true, node, self
			continue
		case other < 0:
			l.spoilt, l.lost, l.why = true, peer, other
			continue
		}
		role := "secondary"
		if node == e.primary {
			role = "primary"
		}
		out := l.entries
		if len(out) > 0 {
			out = append(out, ',')
		}
		out = appendText(append(out, '['), c.nodes[self].name)
		out = append(append(append(out, ','), minor...), ',')
		for _, s := range []string{e.name, disk, role} {
			out = append(appendText(out, s), ',')
		}
		l.entries = append(appendText(out, c.nodes[other].name), ']')
	}
}
