package confd

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
)

// MaxConfig is the largest configuration that ParseConfig reads, in bytes.
const MaxConfig = 256 << 20

// ErrConfig is wrapped by every error about an invalid configuration.
var ErrConfig = errors.New("parsing configuration")

// Cluster is one version of the cluster data, with indexes and pre-encoded answers. It is immutable and
// safe for concurrent use.
type Cluster struct {
	config    value
	cluster   *value
	serial    int64
	nodes     []nodeEntry
	instances []instanceEntry
	nodeIndex index
	instIndex index
	disks     *value

	master     string // the name of the master node
	roles      [5]prepared
	ping       prepared
	masterName prepared
	noMaster   *prepared // if set, the error reply to every query for a role or the master's name
	pips       prepared
	mcPips     prepared
	collectors prepared
	links      map[string]*link
	// defaultLink is the link of NICs that name none. Without one, queries about links get no reply.
	defaultLink string
	hasLinks    bool
}

type nodeEntry struct {
	uuid, name, pip string
	serial          int64
	role            Role
	candidate       bool  // also if it is drained or offline
	primary, second []int // instances, ascending
	drbd            drbdList
}

type instanceEntry struct {
	uuid, name, primary string
	serial              int64
	object              *value   // packed
	disks               []*value // packed; those that exist
	missing             string   // the first disk that does not exist
	addresses           []address

	hasMissing, hasName, hasPrimary bool
}

// address is the address of a NIC. It is kept only until buildLinks has indexed it.
type address struct {
	ip, link string
	hasLink  bool
}

// link holds the answers about one network link.
type link struct {
	byIP map[string]*prepared // primary address of the instance's node
	ips  prepared
}

// Serial returns the cluster's serial number, which most replies carry.
func (c *Cluster) Serial() int64 { return c.serial }

// Nodes returns the number of nodes.
func (c *Cluster) Nodes() int { return len(c.nodes) }

// ParseConfig parses a Ganeti 3.0 config.data of up to MaxConfig bytes. It is as strict as Ganeti's daemon,
// but passes on unknown words, such as a later version's NIC mode. Errors wrap ErrConfig.
func ParseConfig(data []byte) (*Cluster, error) { return parseVersion(data, nil) }

// parseVersion is ParseConfig, but shares what has not changed with the previous version, which may be nil.
func parseVersion(data []byte, previous *Cluster) (*Cluster, error) {
	var old value
	if previous != nil {
		old = previous.config
	}
	v, err := readConfig(data, &old)
	if err != nil {
		return nil, err
	}
	return build(v), nil
}

// CheckConfig returns the error that ParseConfig would, without building indexes and answers.
func CheckConfig(data []byte) error {
	_, err := readConfig(data, new(value))
	return err
}

func readConfig(data []byte, previous *value) (value, error) {
	if len(data) > MaxConfig {
		return value{}, fmt.Errorf("%w: %d bytes, more than %d", ErrConfig, len(data), MaxConfig)
	}
	if len(data) == 0 || data[0] != '{' {
		return value{}, fmt.Errorf("%w: it does not begin with an object", ErrConfig)
	}
	sc, schema := scanner{b: data}, newSchema()
	v, ok := sc.config(schema.entries, previous)
	if !ok || !sc.end() {
		return value{}, fmt.Errorf("%w: malformed JSON near byte %d", ErrConfig, min(sc.i, len(data)))
	}
	version := v.member("version")
	v, err := schema.config(v)
	if err != nil {
		return value{}, fmt.Errorf("%w: %w", ErrConfig, explainVersion(version, err))
	}
	return v, nil
}

// member returns the text of a string, number or boolean member, or "" if it is missing.
func (v *value) member(key string) string {
	if m := v.get(key); m != nil {
		return m.text
	}
	return ""
}

func (v *value) integer(key string) int64 {
	n, _ := strconv.ParseInt(v.member(key), 10, 64) // the schema has validated it
	return n
}

func (v *value) list(key string) []value {
	if m := v.get(key); m != nil {
		return m.items
	}
	return nil
}

// build indexes a configuration that has passed the schema.
func build(config value) *Cluster {
	c := &Cluster{config: config}
	c.cluster = c.config.get("cluster")
	c.serial = c.cluster.integer("serial_no")
	c.disks = c.config.get("disks")
	c.buildNodes()
	c.buildInstances()
	c.buildDRBD()
	c.buildMaster()
	c.buildLists()
	c.buildLinks()
	return c
}

func (c *Cluster) buildNodes() {
	all := c.config.get("nodes")
	c.nodeIndex = newIndex()
	for i := range all.items {
		v := all.items[i].unpack()
		n := nodeEntry{uuid: v.member("uuid"), name: v.member("name"), pip: v.member("primary_ip"), serial: v.integer("serial_no")}
		n.candidate = v.member("master_candidate") == "true"
		switch {
		case v.member("drained") == "true":
			n.role = RoleDrained
		case v.member("offline") == "true":
			n.role = RoleOffline
		case n.candidate:
			n.role = RoleCandidate
		default:
			n.role = RoleRegular
		}
		c.nodes = append(c.nodes, n)
		c.nodeIndex.add(all.keys[i], n.name, i)
	}
	c.nodeIndex.finish()
}

func (c *Cluster) buildInstances() {
	all := c.config.get("instances")
	c.instIndex = newIndex()
	c.instances = make([]instanceEntry, len(all.items))
	for i := range all.items {
		v, e := all.items[i].unpack(), &c.instances[i]
		*e = instanceEntry{
			uuid: v.member("uuid"), name: v.member("name"), primary: v.member("primary_node"), serial: v.integer("serial_no"),
			object: &all.items[i], hasName: v.get("name") != nil, hasPrimary: v.get("primary_node") != nil,
		}
		for _, nic := range v.list("nics") {
			if params := nic.get("nicparams"); nic.get("ip") != nil {
				e.addresses = append(e.addresses, address{nic.member("ip"), params.member("link"), params.get("link") != nil})
			}
		}
		c.findDisks(e, v.list("disks"))
		c.instIndex.add(all.keys[i], e.name, i)
	}
	c.instIndex.forget("")
	c.instIndex.finish()
}

// findDisks resolves an instance's disk UUIDs.
func (c *Cluster) findDisks(e *instanceEntry, uuids []value) {
	for _, d := range uuids {
		v := c.disks.get(d.text)
		switch {
		case v != nil:
			e.disks = append(e.disks, v)
		case !e.hasMissing:
			e.missing, e.hasMissing = d.text, true
		}
	}
}

// ownDisks returns the disks that Ganeti uses for its lists of minors. It looks the instance up by the
// uuid inside the object, and returns none if one is missing.
func (c *Cluster) ownDisks(e *instanceEntry) []*value {
	if at := c.instIndex.find(e.uuid); at >= 0 && !c.instances[at].hasMissing {
		return c.instances[at].disks
	}
	return nil
}

// buildMaster prepares the answers that depend on the master node.
func (c *Cluster) buildMaster() {
	uuid := c.cluster.member("master_node")
	at := c.nodeIndex.find(uuid)
	if at < 0 {
		c.noMaster = new(failure(c.nodeFailure(uuid, at)))
		return
	}
	c.master = c.nodes[at].name
	c.masterName = success(appendText(nil, c.master), c.serial)
	for r := range c.roles {
		c.roles[r] = success(strconv.AppendInt(nil, int64(r), 10), c.serial)
	}
}

func (c *Cluster) buildLists() {
	c.ping = success(strconv.AppendInt(nil, c.config.integer("version"), 10), 0)
	var all, mc []string
	for _, n := range slices.Backward(c.nodes) {
		all = append(all, n.pip)
		if n.candidate {
			mc = append(mc, n.pip)
		}
	}
	c.pips, c.mcPips = success(appendTexts(nil, all), c.serial), success(appendTexts(nil, mc), c.serial)
	c.collectors = success(c.appendCollectors(nil), c.serial)
}

// appendCollectors writes Ganeti's six data collectors.
func (c *Cluster) appendCollectors(dst []byte) []byte {
	known := c.cluster.get("data_collectors")
	xen := slices.ContainsFunc(c.cluster.list("enabled_hypervisors"), func(v value) bool { return v.text == "xen-pvm" || v.text == "xen-hvm" })
	out := value{kind: object}
	for _, name := range []string{"cpu-avg-load", "diskstats", "drbd", "inst-status-xen", "lv", "xen-cpu-avg-load"} {
		active, interval := "true", "5000000"
		if k := known.get(name); k != nil {
			active, interval = k.member("active"), k.member("interval")
		}
		if name == "inst-status-xen" && !xen {
			active = "false"
		}
		one := value{kind: object}
		one.set("active", value{kind: boolean, text: active})
		one.set("interval", value{kind: numeral, text: interval})
		out.set(name, one)
	}
	return out.append(dst)
}

// buildLinks indexes the instances by link and address.
func (c *Cluster) buildLinks() {
	fallback := c.cluster.get("nicparams").get("default")
	if fallback == nil {
		return
	}
	c.hasLinks, c.defaultLink = true, fallback.member("link")
	owners := make(map[string]map[string]*instanceEntry)
	byName := make(map[string]*instanceEntry)
	for i := range c.instances {
		e := &c.instances[i]
		if _, ok := byName[e.name]; !ok {
			byName[e.name] = e
		}
		for _, a := range e.addresses {
			on := c.defaultLink
			if a.hasLink {
				on = a.link
			}
			if owners[on] == nil {
				owners[on] = make(map[string]*instanceEntry)
			}
			owners[on][a.ip] = e
		}
		e.addresses = nil
	}
	unknown := failure(strconv.AppendInt(nil, ErrorUnknownEntry, 10))
	perNode := make(map[int]*prepared)
	c.links = make(map[string]*link, len(owners))
	for name, byIP := range owners {
		l := &link{byIP: make(map[string]*prepared, len(byIP))}
		var ips []string
		for ip, e := range byIP {
			ips = append(ips, ip)
			l.byIP[ip] = &unknown
			if !e.hasName {
				continue
			}
			at := c.nodeIndex.find(byName[e.name].primary)
			if at < 0 {
				continue
			}
			if perNode[at] == nil {
				perNode[at] = new(success(appendText(nil, c.nodes[at].pip), c.serial))
			}
			l.byIP[ip] = perNode[at]
		}
		slices.Sort(ips)
		l.ips = success(appendTexts(nil, ips), c.serial)
		c.links[name] = l
	}
}

// appendTexts writes a list of strings as the daemon does.
func appendTexts(dst []byte, list []string) []byte {
	dst = append(dst, '[')
	for i, s := range list {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendText(dst, s)
	}
	return append(dst, ']')
}
