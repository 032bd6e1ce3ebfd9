package nodefile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/input"
)

// xcatHarmless has the attributes of xCAT that have no bearing on booting.
const xcatHarmless = `objtype grouptype members wherevals *status *statustime hidden arch supportedarchs cons* serial*
	termport termserver terminal* getmac cmdmapping cpucount cputype disksize memory mtm uuid asset side rack room unit u
	chassis slot height displayname switch* port vlan interface primarysn zonename hostnames monserver syslog bmcport
	bmcvlantag taggedvlan bmctaggedvlan bmcid nictypes* nicnetworks* nicaliases* nichostname* nicsadapter*
	comments role`

// xcatObject is a node or a group, with the attributes that lsdef prints.
type xcatObject struct {
	name, file string
	line       int
	attr       settings
}

// xcatSite collects the objects of all files. A table's row does not say whether it is for a node or a group.
type xcatSite struct {
	objects []*xcatObject
	byName  map[string]*xcatObject
	logins  map[string]settings // from the table passwd, by ipmi or openbmc
	grouped bool                // the files say which groups nodes are in
}

// xcat reads the output of lsdef, of tabdump, or of xcat-inventory export.
func (r *reader) xcat(files []*source) {
	site := &xcatSite{byName: make(map[string]*xcatObject), logins: make(map[string]settings)}
	for _, f := range files {
		switch r.file = f.name; {
		case xcatTableMark().MatchString(f.text):
			r.xcatTables(site, f.text)
		case xcatInventoryMark().MatchString(f.text):
			r.xcatInventory(site, f.text)
		default:
			r.xcatStanzas(site, f.text)
		}
	}
	isGroup := r.findXCATGroups(site)
	for _, o := range site.objects {
		if r.file = o.file; isGroup[o.name] {
			continue
		}
		s := maps.Clone(o.attr)
		for _, group := range input.List(s["groups"]) { // the first group wins
			if g := site.byName[group]; g != nil && isGroup[group] {
				r.inherit(s, g.attr)
			}
		}
		if r.spend(len(s)) {
			r.addXCATNode(site, o, s)
		}
	}
}

// define adds attributes to an object.
func (r *reader) define(site *xcatSite, line int, name string, attr settings) {
	o := site.byName[name]
	if o == nil {
		o = &xcatObject{name: name, file: r.file, line: line, attr: make(settings)}
		site.objects, site.byName[name] = append(site.objects, o), o
	}
	for _, key := range strings.Fields("ip mac bmc bmcusername bmcpassword provmethod") {
		if had := o.attr[key]; had != "" && attr[key] != "" && had != attr[key] {
			r.fail(line, "%.80q has a different %s than in %s:%d", name, key, o.file, o.line)
		}
	}
	site.grouped = site.grouped || attr["groups"] != ""
	r.inherit(o.attr, attr)
}

// findXCATGroups returns the names of the groups, and adds each group to the nodes that it lists as members.
func (r *reader) findXCATGroups(site *xcatSite) map[string]bool {
	isGroup := make(map[string]bool)
	for _, o := range site.objects {
		r.file = o.file
		for _, group := range input.List(o.attr["groups"]) {
			if g := site.byName[group]; g != nil && g.attr["groups"] == "" && g.attr["objtype"] != "node" {
				isGroup[group] = true
			}
		}
		if o.attr["objtype"] != "group" {
			continue
		}
		if isGroup[o.name] = true; o.attr["wherevals"] != "" {
			r.note(o.line, "the members of the dynamic group %.80q do not get its settings; %s", o.name, askLsdef)
		}
		for _, member := range input.List(o.attr["members"]) {
			n := site.byName[member]
			if n != nil && r.spend(len(n.attr["groups"])) && !slices.Contains(input.List(n.attr["groups"]), o.name) {
				n.attr["groups"] += "," + o.name
			}
		}
	}
	return isGroup
}

const askLsdef = "export the nodes with lsdef -z all"

// isXCATDevice reports whether the types are those of a switch, a service processor or the like.
func isXCATDevice(types []string) bool {
	has := func(list string) bool {
		return slices.ContainsFunc(types, func(t string) bool { return slices.Contains(strings.Fields(list), t) })
	}
	return has("switch pdu mp mm cmm bmc hmc ivm fsp bpa cec frame rack websrv") && !has("osi blade lpar vm")
}

func (r *reader) addXCATNode(site *xcatSite, o *xcatObject, s settings) {
	e := entry{line: o.line, name: o.name, optional: true}
	if isXCATDevice(input.List(s.take("nodetype") + "," + s.take("hwtype") + "," + s.take("device_type"))) {
		r.remark("left out, because they are switches, service processors or the like", o.name)
		return
	}
	if s["mac"] == "" && s["objtype"] == "" && !site.grouped {
		r.remark("if these are groups, also import the nodelist table, or their settings will not apply to any node",
			o.name)
	}
	groups := input.List(s.take("groups"))
	e.set(Group, cmp.Or(slices.DeleteFunc(groups, func(g string) bool { return g == "all" })...))
	r.expandXCATPatterns(&e, s)
	r.takeXCATCards(&e, s)
	r.takeXCATImage(&e, s)
	switch state, _, _ := strings.Cut(s["currstate"], " "); state {
	case "boot": // it is installed
		e.set(Boot, "local")
		s.take("currstate", "currchain")
	case "install", "netboot", "statelite":
		s.take("currstate", "currchain")
	}
	e.set(Description, s.take("usercomment"))
	takeXCATBMC(&e, s, site.logins)
	e.unread = append(e.unread, r.leftovers(s, xcatHarmless)...)
	r.add(e)
}

// takeXCATImage takes the osimage. Without one, xCAT puts its name together from four attributes.
func (r *reader) takeXCATImage(e *entry, s settings) {
	image := s["provmethod"]
	if slices.Contains([]string{"", "install", "netboot", "statelite"}, image) {
		parts := []string{s["os"], s["arch"], image, s["profile"]}
		if slices.Contains(parts, "") {
			return
		}
		image = strings.Join(parts, "-")
	}
	s.take("provmethod", "os", "profile")
	r.setImage(e, image)
}

// takeXCATCards reads MAC|MAC!NAME|MAC!*NOIP*. A card gets the address of its name, or else the node's.
func (r *reader) takeXCATCards(e *entry, s settings) {
	if isAddr(s["ip"]) {
		e.addr = s.take("ip")
	}
	others, aliases := xcatInterfaces(e.name, s), input.List(s["hostnames"])
	cards := strings.Split(s.take("mac"), "|")
	for _, card := range cards[:min(len(cards), maxCards+1)] {
		hw, host, _ := strings.Cut(strings.TrimSpace(card), "!")
		switch {
		case hw == "":
		case host == "*NOIP*":
			e.cards = append(e.cards, rawCard{mac: hw, apart: true})
		case host == "" || host == e.name || slices.Contains(aliases, host):
			e.cards, e.remarks = append(e.cards, rawCard{mac: hw}), append(e.remarks, noAddrOfName)
		case isAddr(others[host].addr):
			e.cards = append(e.cards, rawCard{mac: hw, addr: others[host].addr, apart: true})
			others[host] = xcatInterface{addr: others[host].addr}
		default:
			e.cards = append(e.cards, rawCard{mac: hw, addr: r.lookUp(e, host), apart: true})
		}
	}
	if e.addr == "" && slices.Contains(e.remarks, noAddrOfName) {
		if name, _ := input.Name(e.name); r.addrOf[name].IsValid() { // no line has the empty name
			e.addr = r.addrOf[name].String()
		}
	}
	for host, other := range others {
		if host == s["bmc"] && isAddr(other.addr) { // only xCAT's host may know this name
			s["bmc"] = other.addr
		} else if other.key != "" && other.addr != e.addr {
			e.unread = append(e.unread, other.key)
		}
	}
}

// xcatInterface is a further address of a node. key is empty once a card has it.
type xcatInterface struct{ key, addr string }

// xcatInterfaces takes nicips and otherinterfaces, and returns their addresses by host name.
func xcatInterfaces(node string, s settings) map[string]xcatInterface {
	for _, key := range []string{"nicips", "nichostnamesuffixes"} { // tables have NIC!VALUE,NIC!VALUE
		for _, item := range input.List(s.take(key)) {
			nic, value, _ := strings.Cut(item, "!")
			s[key+"."+nic] = cmp.Or(value, item)
		}
	}
	all := make(map[string]xcatInterface)
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if nic, ok := strings.CutPrefix(key, "nicips."); ok {
			host := node + cmp.Or(s["nichostnamesuffixes."+nic], "-"+nic)
			if _, taken := all[host]; !taken {
				all[host] = xcatInterface{key, s.take(key)}
			}
		}
	}
	for _, item := range input.List(s.take("otherinterfaces")) {
		host, addr, _ := strings.Cut(strings.Replace(item, "!", ":", 1), ":")
		if strings.HasPrefix(host, "-") {
			host = node + host
		}
		all[host] = xcatInterface{"otherinterfaces", addr}
	}
	return all
}

// takeXCATBMC takes the BMC. Its login may come from the table passwd.
func takeXCATBMC(e *entry, s settings, logins map[string]settings) {
	method := cmp.Or(s["power"], s["mgt"], "ipmi")
	for _, key := range []string{"bmc", "bmcusername", "bmcpassword"} {
		if value := s.take("openbmc." + key); value != "" && (method != "ipmi" || s[key] == "") {
			s[key] = value
		}
		if s["bmc"] != "" && s[key] == "" {
			s[key] = logins[method][key]
		}
	}
	scheme := "ipmi"
	if method == "redfish" {
		scheme = method
	}
	if first, more, _ := strings.Cut(s["bmc"], ","); more != "" {
		s["bmc"], e.unread = first, append(e.unread, "bmc (all but the first)")
	}
	if e.takeBMC(s, scheme, "", "bmc", "bmcusername", "bmcpassword") && method == scheme {
		s.take("power", "mgt")
	}
}
