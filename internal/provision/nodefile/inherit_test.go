package nodefile

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
)

const (
	n1        = "n1 0a:00:01"
	n1Addr    = n1 + "=10.0.0.1"
	login     = " bmc_password=hunter2 bmc_user=root"
	wwCard    = "    network devices: {default: {hwaddr: '" + a + "'}}\n"
	xcatRows  = "#node,groups,comments,disable\nn1,\"rack,compute,all\",,\n#node,interface,mac,comments,disable\nn1,," + a + ",,\n"
	xcatNode  = "n1:\n objtype=node\n"
	iscHost   = "host n1 { hardware ethernet " + a + "; fixed-address 10.0.0.1; }\n"
	keaHost   = `{"hw-address": "` + a + `", "hostname": "n1", "ip-address": "10.0.0.1"}`
	cobblerN1 = `{"name": "n1", "profile": "web", "interfaces": {"eth0": {"mac_address": "` + a + `"}}}`
)

// inherited has files in which a node's values stand elsewhere, or under other keys. notes is a part of the
// notes; if it is empty, there may be none.
var inherited = []struct{ name, files, want, notes string }{
	{
		"Warewulf 4.5 implies the profile default",
		"WW_INTERNAL: 45\nnodeprofiles:\n  default: {container name: img, ipmi: {username: root, password: hunter2}}\n" +
			"nodes:\n  n1:\n    ipmi: {ipaddr: 10.9.0.1}\n" + wwCard,
		n1 + " bmc=ipmi://10.9.0.1" + login + " vnfs=img", "",
	},
	{"Warewulf 4.6 does not", "nodeprofiles:\n  default: {image name: img}\nnodes:\n  n1:\n" +
		wwCard, n1, "default profile: n1"},
	{
		"Warewulf's older keys",
		"nodes:\n  n1:\n    ipmi ipaddr: 10.9.0.1\n    ipmi username: root\n    ipmi password: hunter2\n    network devices:\n" +
			"      eth0: {hwaddr: '" + b + "', ipaddr: 10.2.0.1}\n      eth1: {default: 'true', hwaddr: '" + a + "', ipaddr: 10.0.0.1}",
		n1Addr + " 0a:00:02=10.2.0.1 bmc=ipmi://10.9.0.1" + login, "",
	},
	{
		"profiles in a circle, and one taken out",
		"nodeprofiles:\n  p: {profiles: [q], image name: img}\n  q: {profiles: [p, r]}\n  r: {init: x}\nnodes:\n  n1:\n" +
			"    profiles: [q, ~r]\n" + wwCard,
		n1 + " group=q vnfs=img", "",
	},
	{"UNDEF", "nodeprofiles:\n  default: {image name: img}\nnodes:\n  n1:\n    profiles: [default]\n    image name: UNDEF\n" + wwCard, n1, ""},
	{"YAML's merge key", "nodeprofiles:\n  p: &p {image name: img, comment: x}\nnodes:\n  n1:\n    <<: *p\n    comment: y\n" + wwCard, n1 + " description=y vnfs=img", ""},
	{"an export without profiles", "n1:\n    profiles: [web]\n" + wwCard, n1 + " group=web", "n1: the profile web (not in the files)"},
	{"an export with profiles", "n1:\n    profiles: [web]\n" + wwCard + "\fnodeprofiles:\n  web: {image name: img}", n1 + " group=web vnfs=img", ""},
	{"an address without a card", "nodes:\n  n1:\n    network devices: {a: {hwaddr: '" + a + "'}, ib0: {ipaddr: 10.3.0.1}}", n1, "devices/ib0/ipaddr"},

	{
		"xCAT's rows of groups, in several files",
		xcatRows + "\f#node,ip,comments,disable\ncompute,|n(\\d+)|10.0.0.($1+0)|,,\n" +
			"\f#node,bmc,username,password,comments,disable\ncompute,/\\z/-bmc/,root,,,\n" +
			"#node,os,provmethod,comments,disable\ncompute,,other,,\nrack,,img,,\n" +
			"\f#key,username,password,comments,disable\nsystem,x,y,,\nipmi,admin,hunter2,,\n",
		n1Addr + " bmc=ipmi://n1-bmc" + login + " group=rack vnfs=img", "",
	},
	{"a pattern that needs Perl", xcatRows + "#node,ip,disable\ncompute,\"|n(\\d+)|(ipadd(10,0,0,1,$1))|\",", n1 + " group=rack", "n1: ip (a pattern"},
	{"no nodelist", "#node,mac,disable\nn1," + a + ",\n#node,ip,disable\ncompute,10.0.0.1,", n1, "also import the " +
		"nodelist table"},
	{"another table's password", xcatRows + "#node,port,username,password,disable\nn1,,root,hunter2,\f10.0.0.1 n1", n1Addr + " group=rack", "n1: password, username"},
	{"a group's stanza", "g:\n objtype=group\n members=n1\n ip=|10.0.0.($1)|\n" + xcatNode + " mac=" + a, n1Addr + " group=g", ""},
	{"a dynamic group", "g:\n objtype=group\n wherevals=os==x\n" + xcatNode + " mac=" + a, n1, `dynamic group "g"`},
	{"a service processor", xcatNode + " nodetype=ppc\n hwtype=fsp\n mac=" + a, "", "or the like: n1"},
	{"a blade", xcatNode + " nodetype=mp,osi\n ip=10.0.0.1\n mac=" + a, n1Addr, ""},
	{"a card's host name", xcatNode + " ip=10.0.0.1\n mac=" + a + "|" + b + "!n1-s\f10.2.0.1 n1-s", n1Addr + " 0a:00:02=10.2.0.1", ""},
	{
		"an unknown host name", xcatNode + " ip=10.0.0.1\n mac=" + a + "|" + b + "!n1-s", n1Addr + " 0a:00:02",
		"/etc/hosts that lists the name: n1",
	},
	{
		"xcat-inventory",
		"node:\n  g:\n    obj_type: group\n    engines: {hardware_mgt_engine: {engine_type: ipmi, engine_info: {bmc: 10.9.0.1, " +
			"bmcusername: root, bmcpassword: hunter2}}}\n  n1:\n    obj_type: node\n    obj_info: {groups: g}\n    network_info:\n" +
			"      primarynic: {ip: 10.0.0.1, mac: ['" + a + "', '" + b + "!n1-eth1']}\n" +
			"      nics: {eth1: {ips: [10.2.0.1]}, ib0: {ips: [10.3.0.1], type: [infiniband]}}\n",
		n1Addr + " 0a:00:02=10.2.0.1 bmc=ipmi://10.9.0.1" + login + " group=g", "for n1: nicips.ib0\n",
	},

	{"a comment before Cobbler's JSON", "# from the old server\n" + cobblerN1, n1 + " vnfs=web", ""},
	{
		"Cobbler's profiles and distribution",
		cobblerN1 + "\f" + `{"name": "web", "parent": "base", "distro": "<<inherit>>"}` +
			`{"name": "base", "parent": "web", "distro": "d", "autoinstall": "x"}` + "\f" + `{"name": "d", "kernel": "k", "initrd": "i"}`,
		n1 + " vnfs=web", "n1: autoinstall, initrd, kernel\n",
	},
	{
		"Cobbler's report",
		"Name : web\nDistribution : d\nKernel Options : {'a': 'b'}\n\fName : n1\nProfile : web\nKernel Options : {}\n" +
			"Power Management Address : pdu\nPower Management Type : apc\nPower Password : hunter2\nInterface ===== : eth0\nMAC Address : " + a,
		n1 + " vnfs=web", "n1: kernel_options, power_address, power_pass, power_type\n",
	},

	{
		"a bond of InfiniBand ports",
		`{"name": "n1", "interfaces": {"a": {"mac_address": "` + a + `"}, "bond": {"ip_address": "10.3.0.1"}, ` +
			`"ib0": {"mac_address": "0x0002c903000c7811", "interface_master": "bond"}, ` +
			`"ib1": {"mac_address": "0x0002c903000c7812", "interface_master": "bond"}}}`,
		n1 + " 00:02:c9:03:00:0c:78:11=10.3.0.1 00:02:c9:03:00:0c:78:12", "cannot share an address",
	},

	{"dhcpd's main file", "authoritative;\ndefault-lease-time 600;\ninclude \"/etc/dhcp/b\";\f" + iscHost, n1Addr, ""},
	{"an include in a group", iscHost + "\fgroup { deny booting; include \"a\"; }", n1Addr + " boot=hold", ""},
	{"a missing include", "include \"/etc/x\";", "", "a:1: the included file /etc/x is not read"},
	{"the subnet of the address", iscHost + "shared-network s { deny booting; subnet 10.0.0.0 netmask 255.0.0.0 {} }", n1Addr + " boot=hold", ""},
	{"another subnet", iscHost + "subnet 10.1.0.0 netmask 255.255.0.0 { deny booting; filename \"x\"; }", n1Addr, ""},
	{"the nearer block wins", "deny booting; group { allow booting; " + iscHost + "}", n1Addr, ""},
	{"a class", iscHost + "class \"c\" { match hardware; deny booting; }", n1Addr, "deny booting (in a class)"},
	{"a condition", iscHost + "switch (option x) { case \"a\": filename \"x\"; break; }", n1Addr, "n1: filename (under a condition)\n"},
	{"records and keys", "option r code 9 = { text, boolean };\nkey k { secret \"hunter2\"; };\n" + iscHost, n1Addr, ""},
	{"a name as the address", strings.Replace(iscHost, "10.0.0.1", "N1.example.org.", 1) + "\f10.0.0.1 n1.example.org", n1Addr, ""},
	{"that name is unknown", strings.Replace(iscHost, "10.0.0.1", "n1.example.org", 1), n1, "/etc/hosts that lists " +
		"the name: n1"},
	{"a card in two subnets", iscHost + strings.Replace(iscHost, "10.0.0.1", "10.2.0.1",
		1), n1Addr, "only the first IP address"},

	{"Kea's numbers and commas", `{"Dhcp4": {"user-context": [.5, 5., 007, +1,, -.5e1,], "reservations": [` + keaHost + `,],},}`, n1Addr, ""},
	{"Kea's include", keaHost + "\f" + `{"Dhcp4": {"next-server": "x", "subnet4": [{"reservations": [<?include "/etc/a"?>]}]}}`, n1Addr, "n1: next-server\n"},
	{"Kea's missing includes", `{"Dhcp4": {<?include "x"?>, "loggers": <?include "y"?>, "reservations": [` + keaHost + `]}}`, n1Addr, "y is not read"},
	{"a part of Kea's configuration", `"reservations": [` + keaHost + `]`, n1Addr, ""},
	{"Kea's database", `{"Dhcp4": {"hosts-database": {"password": "hunter2"}}}`, "", "hosts-database is not imported"},
	{"Kea's class", `{"Dhcp4": {"client-classes": [{"name": "c", "boot-file-name": "x"}], "reservations": [` + keaHost + `]}}`, n1Addr, "n1: boot-file-name (in a class)\n"},

	{"dnsmasq's main file", "interface=eth0\nconf-file=/etc/b\ndhcp-hostsfile=/etc/c\fdhcp-boot=x\f" + a + ",n1,10.0.0.1", n1Addr, "for n1: dhcp-boot\n"},
	{"dnsmasq's tags", "dhcp-host=" + a + ",n1,10.0.0.1,set:t\ndhcp-host=" + b + ",n2,10.0.0.2\ndhcp-boot=tag:t,x\ndhcp-ignore=tag:!known", n1Addr + "\nn2 0a:00:02=10.0.0.2", "for n1: dhcp-boot\n"},
	{"a tag that is ignored", "dhcp-host=" + a + ",n1,set:old\fdhcp-ignore=tag:old", "", "because dhcp-ignore"},
	{"dnsmasq's name without an address", "dhcp-host=" + a + ",n1", n1, "/etc/hosts that lists the name: n1"},
	{"dnsmasq's address by name", "dhcp-host=" + a + ",n1\ndhcp-host=n1,10.0.0.1", n1Addr, ""},

	{"columns of each card", "HOSTNAME,ADMIN_MAC,ADMIN_IP,MAC2,IP Address 2\nn1," + a + ",10.0.0.1," + b + ",10.2.0.1", n1Addr + " 0a:00:02=10.2.0.1", ""},
	{"card_ips", "name,mac,mac2,ip,card_ips\nn1," + a + "," + b + ",10.0.0.1," + b + "=none", n1Addr + " 0a:00:02", ""},
}

func TestInheritedValuesArriveOrAreNamed(t *testing.T) {
	for _, c := range inherited {
		l, err := read(c.files)
		notes := strings.Join(l.Notes, "\n") + "\n"
		if err != nil || describe(l) != c.want || !strings.Contains(notes, c.notes) || c.notes == "" && len(l.Notes) > 0 ||
			strings.Contains(notes, "hunter2") {
			t.Errorf("%s: %v, nodes %q, notes %q; want %q and %q", c.name, err, describe(l), l.Notes, c.want, c.notes)
		}
	}
}

func TestHostsFileCompletesAnyFormat(t *testing.T) {
	files := split("host n1 { hardware ethernet " + a + "; fixed-address x; }\f10.0.0.1 x")
	files[0].Format, files[1].Format = "isc", "isc"
	if l, err := Read(files...); err != nil || describe(l) != n1Addr {
		t.Errorf("Read = %q, %v; want %q", describe(l), err, n1Addr)
	}
}

func TestXCATPatterns(t *testing.T) {
	for pattern, want := range map[string]string{
		`/\z/-bmc/`:                    "r02n017-bmc",
		`/n/b/`:                        "r02b017",
		`|\D+(\d+)\D+(\d+)|c($1)|`:     "c02",
		`|(.*)|($1)-bmc|`:              "r02n017-bmc",
		`|10.0.($1).($2)|`:             "10.0.2.17",
		`|(($1-1)*40 + $2%10).($2/4)|`: "47.4",
		`|(sprintf('%03d',$2+1))|`:     "018",
		`|x(\d+)|($1)|`:                "",
		`|($1/0)|`:                     "",
		`|($3)|`:                       "",
		`|($1+)|`:                      "",
		`|($1|`:                        "",
		`|(?<=r)0|x|`:                  "",
		`|(a2idx('b'))|`:               "",
		`/(r)/$1/`:                     "",
	} {
		l, err := read("r02n017:\n objtype=node\n mac=" + a + "\n usercomment=" + pattern)
		if err != nil {
			t.Fatal(err)
		}
		named := strings.Contains(strings.Join(l.Notes, ""), "usercomment (a pattern")
		if got := l.Nodes[0].Fields[Description]; got != want || named != (want == "") {
			t.Errorf("%s = %q, notes %q; want %q", pattern, got, l.Notes, want)
		}
	}
}

// TestLargeSitesKeepTheBounds has settings for each node, which must not multiply with the number of nodes.
func TestLargeSitesKeepTheBounds(t *testing.T) {
	nodes := night.Or(2000, 20_000)
	for head, each := range map[string]string{
		"dhcp-boot=x\n":     "dhcp-host=MAC,set:NAME,NAME\ndhcp-boot=tag:NAME,NAME\n",
		"filename \"x\";\n": "group { filename \"NAME\"; host NAME { hardware ethernet MAC; } }\n",
		"#node,bmc,disable\ng,|(.*)|($1)-bmc|,\n#node,groups,mac,disable\n": "NAME,g,MAC,\n",
		"nodeprofiles:\n  p: {image name: i, init: x}\nnodes:\n":            "  NAME: {profiles: [p], network devices: {a: {hwaddr: MAC}}}\n",
	} {
		text := []byte(head)
		for i := range nodes {
			line := strings.ReplaceAll(each, "MAC", fmt.Sprintf("52:54:00:%02x:%02x:%02x", i>>16, i>>8&255, i&255))
			text = append(text, strings.ReplaceAll(line, "NAME", fmt.Sprint("n", i))...)
		}
		if l, err := Read(File{Name: "f", Text: text}); err != nil || len(l.Nodes) != nodes || len(l.Notes) > 2 {
			t.Errorf("%q: %d nodes, notes %q, error %v; want %d nodes", head, len(l.Nodes), l.Notes, err, nodes)
		}
	}
}

func TestReferencesAreBounded(t *testing.T) {
	aliases, chain, includes := "nodes:\n  p0: &p0 {}\n", "nodeprofiles:\n", ""
	for i := range 100 {
		aliases += fmt.Sprintf("  p%d: &p%[1]d {a: *p%d, b: *p%[2]d}\n", i+1, i)
		chain += fmt.Sprintf("  p%d: {profiles: [p%d]}\n", i, i+1)
	}
	for i := range 25 {
		includes += strings.Repeat(fmt.Sprintf("include \"%c\";", 'b'+i), 4) + "\f"
	}
	const tooOften = "too many references to each other"
	for text, want := range map[string]string{
		aliases:                                              tooOften,
		"nodes:\n  n1: &n {tags: *n}":                        tooOften,
		"nodes:\n  n1: &n {<<: *n}":                          tooOften,
		chain + "nodes:\n  n1: {profiles: [p0]}":             tooOften,
		includes + iscHost:                                   tooOften,
		strings.Repeat("group {", 100):                       tooOften,
		"include \"b\";\finclude \"a\";":                     "b: include loop: this file and a include each other",
		"[<?include \"b\"?>]\f<?include \"a\"?>":             "b: include loop: this file and a include each other",
		"title\n" + cobblerN1:                                "line 1",
		`{"name": "eth0", "system_uid": "1"}`:                "an interface without its system",
		"{\"Dhcp4\": {\n/* x */\n\"a\": True}}":              "line 3",
		"name,mac,card_ips\nn1," + a + "," + b + "=10.0.0.2": "one of the row's MAC addresses",
	} {
		if _, err := read(text); !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%.80q): %v; want an error with %q", text, err, want)
		}
	}
}
