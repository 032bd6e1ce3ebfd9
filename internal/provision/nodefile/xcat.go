package nodefile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/input"
	"dominion/internal/lazyregexp"
)

var (
	xcatTableMark     = lazyregexp.New(`(?m)^#node,`)
	xcatInventoryMark = lazyregexp.New(`(?m)^[ \t]*"?obj_type"?:`)
)

// xcat reads the output of lsdef, of tabdump, or of xcat-inventory export.
func (r *reader) xcat(text string) {
	switch {
	case xcatTableMark().MatchString(text):
		r.xcatTables(text)
	case xcatInventoryMark().MatchString(text):
		r.xcatInventory(text)
	default:
		r.xcatStanzas(text)
	}
}

// xcatNode adds a node from its attributes, which have the names that lsdef prints.
func (r *reader) xcatNode(line int, name string, attr map[string]string) {
	if cmp.Or(attr["objtype"], "node") != "node" || slices.Contains([]string{"switch", "pdu", "mp", "bmc", "hmc"}, attr["nodetype"]) {
		return
	}
	e := entry{line: line, name: name, optional: true}
	if isAddr(attr["ip"]) { // it may be a regular expression
		e.addr = attr["ip"]
	}
	for card := range strings.SplitSeq(attr["mac"], "|") { // MAC!NAME|MAC!*NOIP*
		if hw, _, _ := strings.Cut(card, "!"); strings.TrimSpace(hw) != "" {
			e.cards = append(e.cards, rawCard{mac: hw})
		}
	}
	e.set(Group, cmp.Or(slices.DeleteFunc(input.List(attr["groups"]), func(g string) bool { return g == "all" })...))
	if image := attr["provmethod"]; !slices.Contains([]string{"install", "netboot", "statelite"}, image) {
		r.setImage(&e, image)
	}
	if attr["currstate"] == "boot" { // it is installed
		e.set(Boot, "local")
	}
	e.set(Description, attr["usercomment"])
	if attr["mgt"] == "redfish" {
		e.setBMC("redfish", attr["bmc"], attr["bmcusername"], attr["bmcpassword"])
	} else {
		e.setBMC("ipmi", attr["bmc"], attr["bmcusername"], attr["bmcpassword"])
	}
	r.add(e)
}

// xcatStanzas reads "NAME:" or "Object name: NAME", each followed by lines of ATTRIBUTE=VALUE.
func (r *reader) xcatStanzas(text string) {
	var name string
	var attr, defaults map[string]string
	start, line := 0, 0
	end := func() {
		switch {
		case name == "default-node":
			defaults = attr
		case name != "" && !strings.HasPrefix(name, "default-"):
			r.xcatNode(start, name, attr)
		}
	}
	for l := range strings.Lines(text) {
		line++
		l = strings.TrimSpace(l)
		key, value, isAttr := strings.Cut(l, "=")
		switch {
		case l == "" || l[0] == '#':
		case isAttr && name != "":
			attr[strings.TrimSpace(key)] = strings.Trim(value, " \t\"")
		case !isAttr && (strings.HasSuffix(l, ":") || strings.HasPrefix(l, "Object name:")):
			end()
			name, start = strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(l, "Object name:"), ":")), line
			attr = make(map[string]string)
			if len(defaults) < 1000 { // xCAT has some 200 attributes
				maps.Copy(attr, defaults)
			}
		default:
			r.fail(line, "the line is neither NAME: nor ATTRIBUTE=VALUE; export the nodes with lsdef -z all")
		}
	}
	end()
}

// xcatTables reads the dumps of tables such as mac, nodelist, hosts and ipmi, one after the other.
func (r *reader) xcatTables(text string) {
	var header []string
	r.rows(text, ',', 1, func(line int, cells []string) {
		if strings.HasPrefix(cells[0], "#") {
			header = cells
			return
		}
		if len(header) == 0 || header[0] != "#node" {
			return
		}
		attr := make(map[string]string)
		for i, cell := range cells[:min(len(cells), len(header))] {
			attr[header[i]] = cell
		}
		attr["bmcusername"], attr["bmcpassword"] = attr["username"], attr["password"]
		if off, _ := input.Bool(attr["disable"]); !off { // anything but a yes leaves the row in force
			r.xcatNode(line, cells[0], attr)
		}
	})
}

// xcatObject is a node of xcat-inventory.
type xcatObject struct {
	Type   string `yaml:"obj_type"`
	Device string `yaml:"device_type"`
	Info   struct {
		Groups      yaml.Node `yaml:"groups"`
		Description string    `yaml:"description"`
	} `yaml:"obj_info"`
	Network struct {
		Primary struct {
			MAC  yaml.Node `yaml:"mac"`
			Addr string    `yaml:"ip"`
		} `yaml:"primarynic"`
	} `yaml:"network_info"`
	Engines map[string]struct {
		Type string `yaml:"engine_type"`
		Info struct {
			Image string `yaml:"osimage"`
			BMC   string `yaml:"bmc"`
		} `yaml:"engine_info"`
	} `yaml:"engines"`
}

func (r *reader) xcatInventory(text string) {
	for kind, objects := range pairs(r.parseYAML(text)) {
		for name, value := range pairs(objects) {
			var o xcatObject
			if kind.Value != "node" || !r.decodeYAML(name, value, &o) {
				continue
			}
			power := o.Engines["hardware_mgt_engine"]
			r.xcatNode(name.Line, name.Value, map[string]string{
				"objtype": o.Type, "nodetype": o.Device, "groups": scalars(&o.Info.Groups, ","), "usercomment": o.Info.Description,
				"mac": scalars(&o.Network.Primary.MAC, "|"), "ip": o.Network.Primary.Addr,
				"provmethod": o.Engines["netboot_engine"].Info.Image, "mgt": power.Type, "bmc": power.Info.BMC,
			})
		}
	}
}

// scalars returns a single value, or the joined values of a list.
func scalars(n *yaml.Node, sep string) string {
	var all []string
	for _, item := range append([]*yaml.Node{n}, n.Content...) {
		if item.Kind == yaml.ScalarNode && item.ShortTag() != "!!null" {
			all = append(all, item.Value)
		}
	}
	return strings.Join(all, sep)
}
