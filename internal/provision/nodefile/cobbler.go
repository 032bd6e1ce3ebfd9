package nodefile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"dominion/internal/text/input"
	"dominion/internal/text/lazyregexp"
)

// The keys of Cobbler that have no bearing on booting: of systems, profiles and distributions, and of interfaces.
const (
	cobblerHarmless = `name uid ctime mtime depth owners comment status children is_subobject hostname virt* mgmt_*
		management_* redhat_* red_hat_* repos* ldap_* monit_* template_* serial_* enable_menu enable_pxe_menu* menu
		display_name arch architecture breed os_version source_repos tree_build_time name_servers* dns`
	cobblerInterfaceHarmless = "static mtu ipv6_mtu dns_name dns cnames virt_* connected_mode infiniband_connected_mode *_opts"
)

// cobblerItem is a system, a profile, a distribution or an image, with the keys of its file.
type cobblerItem struct {
	file     string
	line     int
	isSystem bool
	s        settings
}

// cobbler reads JSON files, alone, in a list or one after the other, and the output of cobbler report.
func (r *reader) cobbler(files []*source) {
	var items []cobblerItem
	for _, f := range files {
		r.file = f.name
		if t := strings.TrimSpace(f.text); strings.HasPrefix(t, "{") || strings.HasPrefix(t, "[") || cobblerJSONMark().MatchString(t) {
			items = append(items, r.cobblerJSON(f.text)...)
		} else {
			items = append(items, r.cobblerReport(f.text)...)
		}
	}
	parents := make(map[string]settings) // by KIND/NAME and KIND/UID
	for _, item := range items {
		item.normalise()
		kind := "image"
		if item.s["distro"] != "" || item.s["parent"] != "" {
			kind = "profile"
		} else if item.s["kernel"] != "" {
			kind = "distro"
		}
		if !item.isSystem {
			parents[kind+"/"+item.s["name"]], parents[kind+"/"+item.s["uid"]] = item.s, item.s
			delete(parents, kind+"/")
		}
	}
	for _, item := range items {
		if r.file = item.file; item.isSystem {
			r.addCobblerSystem(item, parents)
		}
	}
}

// commentLine matches a line that a person has added to JSON. No string of JSON has a line break.
var commentLine = lazyregexp.New(`(?m)^[ \t]*(#|//).*`)

func (r *reader) cobblerJSON(text string) (items []cobblerItem) {
	for _, value := range r.decodeJSON(commentLine().ReplaceAllString(text, "")) {
		object, ok := value.(map[string]any)
		_, hasCards := object["interfaces"].(map[string]any)
		switch {
		case !ok, !hasCards && object["interfaces"] != nil:
			r.fail(0, "the file is JSON, but does not describe a Cobbler system")
			return nil
		case object["system_uid"] != nil:
			r.fail(0, "the file describes an interface without its system; import the output of cobbler system report")
			return nil
		}
		item := cobblerItem{file: r.file, isSystem: hasCards || object["netboot_enabled"] != nil, s: make(settings)}
		r.flattenJSON(item.s, "", object)
		items = append(items, item)
	}
	return items
}

// cobblerReport reads lines of LABEL : VALUE. An item begins with its name. Its interfaces come last.
func (r *reader) cobblerReport(text string) (items []cobblerItem) {
	keyOf := map[string]string{
		"power_management_type": "power_type", "power_management_address": "power_address",
		"power_management_username": "power_user", "power_username": "power_user",
		"power_management_password": "power_pass", "power_password": "power_pass",
		"master_interface": "interface_master", "management_interface": "management",
		"distribution": "distro", "parent_profile": "parent",
	}
	line, prefix := 0, ""
	for l := range strings.Lines(text) {
		line++
		label, value, found := strings.Cut(l, ":")
		key := strings.ToLower(strings.Join(strings.Fields(label), "_")) // it may have no-break spaces
		key, value = cmp.Or(keyOf[key], key), strings.TrimSpace(value)
		if key == "name" {
			items, prefix = append(items, cobblerItem{file: r.file, line: line, s: make(settings)}), ""
		}
		if !found || len(items) == 0 || strings.HasPrefix(key, "#") {
			continue
		}
		switch item := &items[len(items)-1]; {
		case key == "interface_=====":
			item.isSystem, prefix = true, "interfaces/"+value+"/"
		case slices.Contains([]string{"hostname", "profile", "image", "comment", "netboot_enabled"}, key),
			strings.HasPrefix(key, "power_"):
			item.s[key] = value
		default:
			item.s[prefix+key] = value
		}
	}
	return items
}

// normalise removes the values that stand for "not set", and gives keys of newer versions their older names.
func (item cobblerItem) normalise() {
	item.s.rename(map[string]string{
		"power/type": "power_type", "power/address": "power_address", "power/user": "power_user", "power/password": "power_pass",
	})
	maps.DeleteFunc(item.s, func(key, value string) bool {
		if slices.Contains([]string{"name", "netboot_enabled", "power_user", "power_pass"}, key) {
			return value == "<<inherit>>"
		}
		return slices.Contains([]string{"<<inherit>>", "['<<inherit>>']", "~", "None", "{}", "[]", "false", "False", "0"}, value)
	})
}

func (r *reader) addCobblerSystem(item cobblerItem, parents map[string]settings) {
	s := item.s
	e := entry{line: item.line, name: s["name"], optional: true}
	if _, err := input.Name(e.name); err != nil || isMAC(e.name) { // a system may be named after its MAC address
		e.name = cmp.Or(s["hostname"], e.name)
	}
	if isMAC(e.name) {
		e.name = ""
	}
	e.set(Description, s["comment"])
	if text := s.take("netboot_enabled"); text != "" {
		if netboot, err := input.Bool(text); err != nil { // a guess could have an installed disk overwritten
			r.fail(item.line, "netboot of %.80q: %v", s["name"], err)
		} else if !netboot {
			e.set(Boot, "local")
		}
	}
	r.takeCobblerImage(&e, s, parents)
	r.takeCobblerInterfaces(&e, s)
	r.deriveName(&e)
	switch kind := s["power_type"]; {
	case kind == "redfish":
		e.takeBMC(s, kind, "", "power_address", "power_user", "power_pass")
	case strings.HasPrefix(kind, "ipmi"), slices.Contains([]string{"", "idrac", "ilo3", "ilo4", "ilo5", "imm"}, kind):
		e.takeBMC(s, "ipmi", "", "power_address", "power_user", "power_pass")
	}
	if s["power_address"] == "" { // each system has a type
		delete(s, "power_type")
	}
	for _, key := range r.leftovers(s, cobblerHarmless) {
		if !strings.HasPrefix(key, "power/") {
			key = firstParts(key, 1)
		}
		e.unread = append(e.unread, key)
	}
	r.add(e)
}

// takeCobblerImage makes the profile or the image the capsule, and adds the settings of the profile, its parents
// and its distribution to s.
func (r *reader) takeCobblerImage(e *entry, s settings, parents map[string]settings) {
	kind := "profile"
	if s[kind] == "" {
		kind = "image"
	}
	name := s.take(kind)
	p := parents[kind+"/"+name]
	r.setImage(e, cmp.Or(p["name"], name))
	for seen := make(map[string]bool); p != nil && !seen[p["name"]] && r.within(len(seen), maxDepth); {
		seen[p["name"]] = true
		r.inherit(s, p)
		p = parents["profile/"+p["parent"]]
	}
	r.inherit(s, parents["distro/"+s["distro"]])
	s.take("parent", "distro")
}

// takeCobblerInterfaces makes cards of the interfaces, with the one for management first. The cards of a bond or
// a bridge have its address.
func (r *reader) takeCobblerInterfaces(e *entry, s settings) {
	all := s.takeChildren("interfaces")
	names := slices.Sorted(maps.Keys(all))
	for _, c := range all {
		c.rename(map[string]string{"ipv4/address": "ip_address", "bonding_master": "interface_master"})
	}
	owner := func(name string) settings { // the interface with the address
		c := all[name]
		for i := 0; i < 3 && c["ip_address"] == "" && all[c["interface_master"]] != nil; i++ {
			c = all[c["interface_master"]]
		}
		return c
	}
	slices.SortStableFunc(names, func(a, b string) int { return len(owner(b)["management"]) - len(owner(a)["management"]) })
	taken := make(map[string]bool)
	for _, name := range names {
		c := all[name]
		switch hw := c.take("mac_address"); {
		case strings.EqualFold(c["interface_type"], "bmc"):
			s["power_address"] = cmp.Or(s["power_address"], c["ip_address"])
			taken[s["power_address"]] = true
		case hw != "" && hw != "random":
			addr := owner(name)["ip_address"]
			e.cards, taken[addr] = append(e.cards, rawCard{mac: hw, addr: addr}), true
		}
	}
	for name, c := range all {
		if c.take("interface_type", "interface_master", "management", "bonding", "bonding_mode"); taken[c["ip_address"]] {
			delete(c, "ip_address")
		}
		for _, key := range r.leftovers(c, cobblerInterfaceHarmless) {
			e.unread = append(e.unread, "interfaces/"+name+"/"+key)
		}
	}
}
