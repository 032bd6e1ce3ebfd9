package nodefile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/text/input"
)

// The keys of Warewulf that have no bearing on booting: of nodes, of their ipmi, and of their network devices.
const (
	warewulfHarmless       = "comment discoverable tagsdel"
	warewulfIPMIHarmless   = "netmask gateway write escapechar tagsdel"
	warewulfDeviceHarmless = "type device onboot mtu tagsdel"
)

// warewulfShape has the keys whose values must be of a certain kind.
type warewulfShape struct {
	Profiles []string                        `yaml:"profiles"`
	Devices  map[string]map[string]yaml.Node `yaml:"network devices"`
	IPMI     map[string]yaml.Node            `yaml:"ipmi"`
}

// warewulfFile is nodes.conf, or the output of wwctl node export, which has the nodes at its top.
type warewulfFile struct {
	nodes    *yaml.Node
	profiles map[string]settings
	before46 bool
}

// warewulf reads the files of Warewulf 4. A file may use the profiles of another one.
func (r *reader) warewulf(files []*source) {
	parsed, shared := make([]warewulfFile, len(files)), make(map[string]settings)
	for i, f := range files {
		r.file = f.name
		parsed[i] = r.parseWarewulf(f.text)
		maps.Copy(shared, parsed[i].profiles)
	}
	for i, f := range parsed {
		r.file = files[i].name
		profile := func(name string) settings {
			if p, ok := f.profiles[name]; ok {
				return p
			}
			return shared[name]
		}
		for name, value := range pairs(f.nodes) {
			s := r.warewulfSettings(name, value)
			if s == nil {
				continue
			}
			e := entry{line: name.Line, name: name.Value, optional: true}
			if s["profiles"] == "" && f.before46 && profile("default") != nil {
				s["profiles"] = "default"
			} else if s["profiles"] == "" && profile("default") != nil {
				e.remarks = append(e.remarks, "since Warewulf 4.6 a node without profiles does not get the default "+
					"profile")
			}
			e.set(Description, s["comment"])
			r.inheritProfiles(&e, s, profile)
			r.addWarewulfNode(e, s)
		}
	}
}

func (r *reader) parseWarewulf(text string) warewulfFile {
	top := r.parseYAML(text)
	f := warewulfFile{nodes: top, profiles: make(map[string]settings)}
	for key, value := range pairs(top) {
		switch key.Value {
		case "nodes":
			f.nodes = value
		case "WW_INTERNAL":
			f.before46 = true
		case "nodeprofiles":
			for name, p := range pairs(value) {
				f.profiles[name.Value] = r.warewulfSettings(name, p)
			}
			if f.nodes == top {
				f.nodes = nil
			}
		}
	}
	return f
}

// warewulfSettings returns a node or a profile with the keys of Warewulf 4.6, or nil after a failure.
func (r *reader) warewulfSettings(name, value *yaml.Node) settings {
	s := r.flattenYAML(value)
	if r.steps < 0 || !r.decodeYAML(name, value, new(warewulfShape)) {
		return nil
	}
	newKeys := map[string]string{"container name": "image name", "vnfs": "image name"}
	for key := range s {
		if part, rest, _ := strings.Cut(key, " "); rest != "" && (part == "ipmi" || part == "kernel") {
			newKeys[key] = part + "/" + rest
		}
	}
	s.rename(newKeys)
	return s
}

// inheritProfiles fills the empty settings from profiles, and chooses the group. A later profile wins, profiles
// may have profiles, and ~NAME takes a profile out.
func (r *reader) inheritProfiles(e *entry, s settings, profile func(string) settings) {
	seen := make(map[string]bool)
	var walk func(list string, depth int)
	walk = func(list string, depth int) {
		names := input.List(list)
		if !r.within(depth, maxDepth) || !r.spend(len(list)) {
			return
		}
		for _, name := range names {
			if out, ok := strings.CutPrefix(name, "~"); ok {
				seen[out], seen[name] = true, true
			}
		}
		for _, name := range slices.Backward(names) {
			if depth == 0 && name != "default" && name[0] != '~' && e.fields[Group] == "" && !slices.Contains(names, "~"+name) {
				e.set(Group, name)
			}
			if seen[name] {
				continue
			}
			if seen[name] = true; profile(name) == nil {
				e.unread = append(e.unread, "the profile "+name+" (not in the files)")
			}
			r.inherit(s, profile(name))
			walk(profile(name)["profiles"], depth+1)
		}
	}
	walk(s["profiles"], 0)
	maps.DeleteFunc(s, func(key, value string) bool { return key == "profiles" || value == "UNDEF" || value == "UNSET" })
}

func (r *reader) addWarewulfNode(e entry, s settings) {
	if cluster := s.take("cluster name"); e.fields[Group] == "" {
		e.set(Group, cluster)
	}
	r.setImage(&e, s.take("image name"))
	for _, key := range []string{"ipxe template", "tags/IPXEMenuEntry"} {
		if s[key] == "localdisk" {
			e.set(Boot, "local")
			delete(s, key)
		}
	}
	for key, usual := range map[string]string{
		"ipxe template": "default", "ipmi/interface": "lanplus", "ipmi/template": "ipmitool.tmpl", "ipmi/port": "623",
	} {
		if s[key] == usual {
			delete(s, key)
		}
	}
	if e.takeBMC(s, "ipmi", s["ipmi/port"], "ipmi/ipaddr", "ipmi/username", "ipmi/password") {
		delete(s, "ipmi/port")
	}
	r.takeWarewulfDevices(&e, s)
	for _, key := range strings.Fields(warewulfIPMIHarmless) {
		delete(s, "ipmi/"+key)
	}
	for _, key := range r.leftovers(s, warewulfHarmless) {
		e.unread = append(e.unread, firstParts(key, 2))
	}
	r.add(e)
}

// takeWarewulfDevices makes cards of the network devices, with the primary one first.
func (r *reader) takeWarewulfDevices(e *entry, s settings) {
	primary, devices := s.take("primary network"), s.takeChildren("network devices")
	rank := make(map[string]int)
	for name, d := range devices {
		marked, _ := input.Bool(d.take("primary")) // anything but a yes is a no
		older, _ := input.Bool(d.take("default"))
		rank[name] = slices.Index([]bool{name == primary, marked, older, name == "default", true}, true)
	}
	byRank := func(a, b string) int { return cmp.Or(rank[a]-rank[b], strings.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(devices), byRank) {
		d := devices[name]
		if hw := d.take("hwaddr"); hw != "" {
			e.cards = append(e.cards, rawCard{mac: hw, addr: d.take("ipaddr", "ipcidr")})
		}
		for _, key := range r.leftovers(d, warewulfDeviceHarmless) {
			e.unread = append(e.unread, "network devices/"+name+"/"+firstParts(key, 1))
		}
	}
}
