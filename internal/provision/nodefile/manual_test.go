package nodefile

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A sample is a piece of a file with a key that is taken, and a part of what describe then says.
type sample struct{ text, want string }

// A program tells the test how to write the keys in one section of the manual.
type program struct {
	// places are files with one node. KEYS stands where the node has or inherits keys. The samples go into the first.
	places []string
	write  func(key string) string // the key with the value hunter2
	taken  map[string]sample
}

// nest writes a/b as JSON's "a": {"b": "hunter2"}, which YAML reads too. NAME becomes eth0.
func nest(key string) string {
	parts := strings.Split(strings.ReplaceAll(key, "NAME", "eth0"), "/")
	return `"` + strings.Join(parts, `": {"`) + `": "hunter2"` + strings.Repeat("}", len(parts)-1) + ","
}

func warewulfKeys() program {
	device := func(keys string) string { return "network devices: {z: {hwaddr: '" + b + "', " + keys + "}}," }
	first := "n1 0a:00:02"
	return program{
		places: []string{
			"nodeprofiles:\n  default: {network devices: {a: {hwaddr: '" + a + "'}}}\n  p: {}\nWW_INTERNAL: 45\nnodes:\n  n1: {KEYS}",
			"nodeprofiles:\n  p: {KEYS}\n  q: {profiles: [p]}\nnodes:\n  n1:\n    profiles: [q]\n" + wwCard,
		},
		write: nest,
		taken: map[string]sample{
			"network devices/NAME/hwaddr":   {device(""), "0a:00:02"},
			"network devices/NAME/ipaddr":   {device("ipaddr: 10.2.0.1"), "0a:00:02=10.2.0.1"},
			"network devices/NAME/ipcidr":   {device("ipcidr: 10.2.0.1/24"), "0a:00:02=10.2.0.1"},
			"network devices/NAME/primary":  {device("primary: true"), first},
			"network devices/NAME/default":  {device("default: true"), first},
			"primary network":               {device("") + "primary network: z", first},
			"image name":                    {"image name: img", "vnfs=img"},
			"container name":                {"container name: img", "vnfs=img"},
			"profiles":                      {"profiles: [default, p]", "group=p"},
			"cluster name":                  {"cluster name: c", "group=c"},
			"ipmi/ipaddr":                   {"ipmi: {ipaddr: 10.9.0.1}", "bmc=ipmi://10.9.0.1"},
			"ipmi/port":                     {"ipmi: {ipaddr: 10.9.0.1, port: 6230}", "10.9.0.1:6230"},
			"ipmi/username":                 {"ipmi: {ipaddr: 10.9.0.1, username: u}", "bmc_user=u"},
			"ipmi/password":                 {"ipmi: {ipaddr: 10.9.0.1, password: 007}", "bmc_password=007"},
			"ipxe template: localdisk":      {"ipxe template: localdisk", "boot=local"},
			"tags/IPXEMenuEntry: localdisk": {"tags: {IPXEMenuEntry: localdisk}", "boot=local"},
		},
	}
}

func xcatKeys() program {
	second := "mac=" + a + "|" + b + "!n1-x\n"
	return program{
		places: []string{
			"default-node:\nmac=" + a + "\n" + xcatNode + "KEYS",
			xcatNode + "mac=" + a + "\ngroups=g\ng:\nobjtype=group\nKEYS",
		},
		write: func(key string) string { return key + "=hunter2" },
		taken: map[string]sample{
			"mac":                 {"mac=" + b, "0a:00:02"},
			"ip":                  {"ip=10.0.0.1", n1Addr},
			"nicips":              {second + "nicips.x=10.2.0.1", "0a:00:02=10.2.0.1"},
			"nichostnamesuffixes": {second + "nicips.y=10.2.0.1\nnichostnamesuffixes.y=-x", "0a:00:02=10.2.0.1"},
			"otherinterfaces":     {second + "otherinterfaces=-x:10.2.0.1", "0a:00:02=10.2.0.1"},
			"hostnames":           {second + "ip=10.0.0.1\nhostnames=n1-x", "0a:00:02=10.0.0.1"},
			"provmethod":          {"provmethod=img", "vnfs=img"},
			"os":                  {"provmethod=install\nos=o\narch=a\nprofile=p", "vnfs=o-"},
			"arch":                {"provmethod=install\nos=o\narch=a\nprofile=p", "-a-install"},
			"profile":             {"provmethod=install\nos=o\narch=a\nprofile=p", "install-p"},
			"groups":              {"groups=all,g", "group=g"},
			"currstate=boot":      {"currstate=boot", "boot=local"},
			"bmc":                 {"bmc=h", "bmc=ipmi://h"},
			"bmcusername":         {"bmc=h\nbmcusername=u", "bmc_user=u"},
			"bmcpassword":         {"bmc=h\nbmcpassword=p", "bmc_password=p"},
			"mgt=redfish":         {"bmc=h\nmgt=redfish", "redfish://h"},
			"power=redfish":       {"bmc=h\nmgt=ipmi\npower=redfish", "redfish://h"},
			"nodetype":            {"nodetype=switch", ""},
			"hwtype":              {"hwtype=fsp", ""},
		},
	}
}

func cobblerKeys() program {
	cards := func(keys string) string {
		return `"interfaces": {"a": {"mac_address": "` + a + `"}, "m": {"ip_address": "10.2.0.1"}, "z": {"mac_address": "` + b + `"` + keys + `}},`
	}
	const power = `"power_address": "h", `
	return program{
		places: []string{
			`{"name": "n1", "interfaces": {"a": {"mac_address": "` + a + `"}}, KEYS "uid": "1"}`,
			cobblerN1 + `{"name": "web", "parent": "p"} {"name": "p", KEYS "distro": "d"}`,
			cobblerN1 + `{"name": "web", "distro": "d"} {"name": "d", "kernel": "k", KEYS "uid": "1"}`,
		},
		write: func(key string) string {
			if strings.HasPrefix(key, "interfaces/") { // it replaces the system's own
				return strings.Replace(nest(key), `"hunter2"`, `"hunter2", "mac_address": "`+b+`"`, 1)
			}
			return nest(key)
		},
		taken: map[string]sample{
			"interfaces/NAME/mac_address":      {cards(""), "0a:00:02"},
			"interfaces/NAME/ip_address":       {cards(`, "ip_address": "10.2.0.1"`), "0a:00:02=10.2.0.1"},
			"interfaces/NAME/interface_master": {cards(`, "interface_master": "m"`), "0a:00:02=10.2.0.1"},
			"interfaces/NAME/bonding_master":   {cards(`, "bonding_master": "m"`), "0a:00:02=10.2.0.1"},
			"interfaces/NAME/management":       {cards(`, "management": true`), "n1 0a:00:02"},
			"interfaces/NAME/interface_type":   {cards(`, "interface_type": "bmc", "ip_address": "10.9.0.1"`), n1 + " bmc=ipmi://10.9.0.1"},
			"profile":                          {`"profile": "p",`, "vnfs=p"},
			"image":                            {`"profile": "", "image": "i",`, "vnfs=i"},
			"netboot_enabled":                  {`"netboot_enabled": false,`, "boot=local"},
			"power_type":                       {power + `"power_type": "redfish",`, "redfish://h"},
			"power_address":                    {power, "ipmi://h"},
			"power_user":                       {power + `"power_user": "u",`, "bmc_user=u"},
			"power_pass":                       {power + `"power_pass": "p",`, "bmc_password=p"},
		},
	}
}

func iscKeys() program {
	return program{
		places: []string{
			"group g { deny booting; } host n1 { hardware ethernet " + a + "; KEYS }",
			"KEYS" + iscHost, "group { KEYS group {" + iscHost + "} }", iscHost + "subnet 10.0.0.0 netmask 255.0.0.0 { KEYS }",
			iscHost + "class \"c\" { KEYS }", iscHost + "if known { KEYS }", "group { KEYS include \"b\"; }\f" + iscHost,
		},
		write: func(key string) string { return key + " hunter2;" },
		taken: map[string]sample{
			"hardware ethernet":             {"hardware ethernet " + b + ";", "0a:00:02"},
			"hardware infiniband":           {"hardware infiniband 00:02:c9:03:00:0c:78:11;", "0c:78:11"},
			"option dhcp-client-identifier": {"option dhcp-client-identifier 1:" + b + ";", "0a:00:02"},
			"fixed-address":                 {"fixed-address 10.0.0.1;", n1Addr},
			"option host-name":              {`option host-name "x";`, "x 0a"},
			"deny booting":                  {"deny booting;", "boot=hold"},
			"ignore booting":                {"ignore booting;", "boot=hold"},
			"group":                         {`group "g";`, "boot=hold"},
		},
	}
}

func keaKeys() program {
	return program{
		places: []string{
			`{"reservations": [{"client-id": "01:` + a + `", KEYS}]}`,
			`{"Dhcp4": {KEYS "subnet4": [{"reservations": [` + keaHost + `]}]}}`,
			`{"Dhcp4": {"shared-networks": [{KEYS "subnet4": [{"reservations": [` + keaHost + `]}]}]}}`,
			`{"Dhcp4": {"subnet4": [{KEYS "reservations": [` + keaHost + `]}]}}`,
		},
		write: func(key string) string {
			if option, ok := strings.CutPrefix(key, "option-data/"); ok {
				return `"option-data": [{"name": "` + option + `", "data": "hunter2"}],`
			}
			return nest(key)
		},
		taken: map[string]sample{
			"hw-address":           {`"hw-address": "` + b + `"`, "0a:00:02"},
			"client-id":            {`"client-id": "01:` + b + `"`, "0a:00:02"},
			"ip-address":           {`"ip-address": "10.0.0.1"`, "=10.0.0.1"},
			"hostname":             {`"hostname": "x"`, "x 0a"},
			"client-classes: DROP": {`"client-classes": ["DROP"]`, "boot=hold"},
		},
	}
}

func dnsmasqKeys() program {
	const host = "dhcp-host=" + a + ",n1,set:t\n"
	return program{
		places: []string{host + "KEYS", host + "conf-file=b\fKEYS"},
		write: func(key string) string {
			switch key, part, _ := strings.Cut(key, "/"); {
			case key == "dhcp-host":
				return "dhcp-host=" + a + ",n1," + part + "hunter2"
			case part != "":
				return key + "=tag:t,option:" + part + ",hunter2"
			default:
				return key + "=tag:t,hunter2"
			}
		},
		taken: map[string]sample{
			"dhcp-host":            {"dhcp-host=" + b + ",n1,10.2.0.1", "0a:00:02=10.2.0.1"},
			"dhcp-option/hostname": {"dhcp-option=tag:t,option:hostname,x", "x 0a"},
			"dhcp-ignore=tag:TAG":  {"dhcp-ignore=tag:t", ""},
			"conf-file":            {"conf-file=b\fdhcp-host=n1,10.0.0.1", n1Addr},
			"dhcp-hostsfile":       {"dhcp-hostsfile=b\fn1,10.0.0.1", n1Addr},
			"dhcp-optsfile":        {"dhcp-optsfile=b\ftag:t,12,x", "x 0a"},
			"addn-hosts":           {"addn-hosts=b\f10.0.0.1 n1", n1Addr},
		},
	}
}

func csvKeys() program {
	p := program{
		places: []string{"name,macs,KEYS"}, write: func(key string) string { return key + "\nn1," + a + ",hunter2" },
		taken: make(map[string]sample),
	}
	for key, s := range map[string]sample{
		"mac": {b, "0a:00:02"}, "ip": {"10.0.0.1", n1Addr}, "card_ips": {a + "=10.0.0.1", n1Addr}, "group": {"g", "group=g"},
		"vnfs": {"v", "vnfs=v"}, "boot": {"hold", "boot=hold"}, "enabled": {"no", "enabled=false"}, "bmc": {"h", "ipmi://h"},
		"bmc_user": {"u", "bmc_user=u"}, "bmc_password": {"p", "bmc_password=p"},
	} {
		p.taken[key] = sample{key + "\nn1," + a + "," + s.text, s.want}
	}
	p.taken["admin_mac"] = sample{"admin_mac,admin_ip\nn1," + a + "," + b + ",10.2.0.1", "0a:00:02=10.2.0.1"}
	p.taken["admin_ip"] = p.taken["admin_mac"]
	return p
}

// TestManualListsKeys gives each reader the keys in its table of the manual. It also gives those that a note must
// name: the keys of testdata/named-keys, and one that no program has.
func TestManualListsKeys(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/node-import.md")
	if err != nil {
		t.Fatal(err)
	}
	named, err := os.ReadFile("testdata/named-keys")
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`(?m)^\| (.*) \| .*\|$`)
	code := regexp.MustCompile("`([^`]+)`")
	for heading, p := range map[string]program{
		"Warewulf": warewulfKeys(), "xCAT": xcatKeys(), "Cobbler": cobblerKeys(), "ISC dhcpd": iscKeys(), "Kea": keaKeys(),
		"dnsmasq": dnsmasqKeys(), "CSV": csvKeys(),
	} {
		_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		keys := map[string][]string{"named": {"dhcp-of-the-future"}}
		for _, cells := range row.FindAllStringSubmatch(section, -1) {
			for _, key := range code.FindAllStringSubmatch(cells[1], -1) {
				keys["taken"] = append(keys["taken"], key[1])
			}
		}
		for line := range strings.Lines(string(named)) {
			if key, found := strings.CutPrefix(strings.TrimSpace(line), heading+": "); found {
				keys["named"] = append(keys["named"], key)
			}
		}
		for key := range p.taken {
			if !slices.Contains(keys["taken"], key) {
				t.Errorf("%s: the manual does not list %s as taken", heading, key)
			}
		}
		for _, key := range keys["taken"] {
			if err := p.checkTaken(key); err != nil {
				t.Errorf("%s: %s is not taken: %v", heading, key, err)
			}
		}
		for _, key := range keys["named"] {
			if err := p.checkNamed(key); err != nil {
				t.Errorf("%s: %s is not named: %v", heading, key, err)
			}
		}
		t.Logf("%s: %d taken, %d named in %d places", heading, len(keys["taken"]), len(keys["named"])-1, len(p.places))
	}
}

func (p program) checkTaken(key string) error {
	s, ok := p.taken[key]
	if !ok {
		return errors.New("the test has no sample")
	}
	without, _ := read(strings.Replace(p.places[0], "KEYS", "", 1)) // a mistake here shows below too
	l, err := read(strings.Replace(p.places[0], "KEYS", s.text, 1))
	got, before := describe(l), describe(without)
	arrived := strings.Contains(got, s.want) && !strings.Contains(before, s.want)
	if s.want == "" { // the key leaves the node out
		arrived = got == "" && before != "" && len(l.Notes) > 0
	}
	if err != nil || !arrived {
		return fmt.Errorf("nodes %q, error %v; want %q", got, err, s.want)
	}
	return nil
}

func (p program) checkNamed(key string) error {
	for i, place := range p.places {
		if i > 0 && strings.HasPrefix(key, "interfaces/") { // only systems have them
			break
		}
		text := strings.Replace(place, "KEYS", p.write(key), 1)
		l, err := read(text)
		notes := strings.Join(l.Notes, "\n")
		name := regexp.MustCompile(`(: |, |")` + regexp.QuoteMeta(strings.ReplaceAll(key, "NAME", "eth0")) + `($|[,"\n]| \()`)
		if err != nil || len(l.Nodes) != 1 || !name.MatchString(notes) || strings.Contains(notes, "hunter2") {
			return fmt.Errorf("%q gives %q, notes %q, error %v", text, describe(l), notes, err)
		}
	}
	return nil
}
