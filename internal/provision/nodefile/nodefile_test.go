package nodefile

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// describe returns one line for each node. It leaves out 52:54:00: at the start of MAC addresses.
func describe(l List) string {
	var lines []string
	for _, n := range l.Nodes {
		words := []string{n.Name}
		for _, c := range n.Cards {
			word := strings.TrimPrefix(c.MAC.String(), "52:54:00:")
			if c.Addr.IsValid() {
				word += "=" + c.Addr.String()
			}
			words = append(words, word)
		}
		for _, f := range slices.Sorted(maps.Keys(n.Fields)) {
			words = append(words, fmt.Sprintf("%s=%s", f, n.Fields[f]))
		}
		lines = append(lines, strings.Join(words, " "))
	}
	return strings.Join(lines, "\n")
}

func TestSamples(t *testing.T) {
	const n01, n02 = "n01 0a:00:01=10.1.0.11 0b:00:01=10.1.0.11", "n02 0a:00:02=10.1.0.12"
	const plain = n01 + "\n" + n02 + "\nlogin 0a:00:03"
	for _, c := range []struct{ file, format, want, note string }{
		{"hosts", "hosts", plain, ""},
		{"dnsmasq.conf", "dnsmasq", plain, "no MAC address: printer"},
		{"dhcpd.conf", "isc", plain, "several MAC addresses: n01"},
		{"kea.conf", "kea", plain, ""},
		{"nodes.csv", "csv", n01 + " description=rack 1, top group=compute vnfs=debian13\n" +
			n02 + " description=Zürich group=compute vnfs=debian13\nlogin 0a:00:03", ""},
		{"warewulf.conf", "warewulf", "n01 0a:00:01=10.1.0.11 0b:00:01 00:02:c9:03:00:0c:78:11=10.3.0.11 bmc=ipmi://10.9.0.11 " +
			"bmc_password=secret bmc_user=admin description=rack 1 group=compute vnfs=debian13\n" +
			"n02 10:00:02=10.1.0.12 group=east vnfs=rocky-9", `"rocky:9" was converted to the capsule name rocky-9`},
		{"xcat.stanza", "xcat", "n01 0a:00:01=10.1.0.11 0b:00:01 bmc=ipmi://n01-bmc bmc_password=a=b bmc_user=admin boot=local description=rack 1: top " +
			"group=compute vnfs=debian13\nn02 0a:00:02", "or the like: switch1"},
		{"xcat.tables", "xcat", n01 + " group=compute\nn02 0a:00:02", "that lists the name: n02"},
		{"xcat.yaml", "xcat", n01 + " bmc=redfish://10.9.0.11 group=compute vnfs=debian13", ""},
		{"cobbler.json", "cobbler", n01 + " bmc=ipmi://10.9.0.11 bmc_password=secret bmc_user=admin boot=local " +
			"description=rack 1 vnfs=debian13\n" + n02, ""},
		{"cobbler.report", "cobbler", "n01 0a:00:01=10.1.0.11 0b:00:01 boot=local vnfs=debian13\nn02 0a:00:02", ""},
	} {
		text, err := os.ReadFile(filepath.Join("testdata", c.file))
		if err != nil {
			t.Fatal(err)
		}
		windows := "\ufeff" + strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", "\r\n")
		for _, text := range [][]byte{text, []byte(windows)} {
			l, err := Read(File{Name: c.file, Text: text})
			if err != nil || describe(l) != c.want || l.Formats[0] != c.format || !strings.Contains(strings.Join(l.Notes, "\n"), c.note) {
				t.Errorf("%s: %v, format %s, notes %q, nodes\n%s\nwant\n%s", c.file, err, l.Formats, l.Notes, describe(l), c.want)
			}
		}
	}
}

// read reads files that are separated by a form feed.
func read(text string) (List, error) { return Read(split(text)...) }

// split returns the files between form feeds. Their names are a, b and so on.
func split(text string) (files []File) {
	for i, part := range strings.Split(text, "\f") {
		files = append(files, File{Name: string(rune('a' + i)), Text: []byte(part)})
	}
	return files
}

const a, b = "52:54:00:0a:00:01", "52:54:00:0a:00:02"

func TestSpellings(t *testing.T) {
	for text, want := range map[string]string{
		"": "",
		"sep=;\nRack 7;;\n\nHost Name;MAC Address;BMC MAC;Serial\n;;;\nN1;5254.000A.0001;" + b + ";x\n": "n1 0a:00:01",
		"node\teth0 MAC\tMAC (eth1)\nn1\t52 54 00 0a 00 01\t" + b:                                       "n1 0a:00:01 0a:00:02",
		"name, macs, enabled\nn1, \"" + a + ", " + b + "\", NO\nname, macs, enabled\n":                  "n1 0a:00:01 0a:00:02 enabled=false",
		"name,group,vnfs,boot\nn1,@Web,-,\n":                                                            "n1 group=web vnfs=",
		"name,mac,ip\nn1," + a + ",10.0.0.1/24\nn1," + b + ",10.0.1.1\n":                                "n1 0a:00:01=10.0.0.1 0a:00:02=10.0.1.1",
		"MAC address\n" + a + "\n" + b + "\n" + a:                                                       " 0a:00:01\n 0a:00:02",
		"name,mac\nn1,\"" + a + "\"  \n":                                                                "n1 0a:00:01",
		"Name : n1\n\x1b[1mNetboot Enabled\x1b[0m : False\nInterface ===== : eth0\nMAC Address : " + a:  "n1 0a:00:01 boot=local",
		"host Old_box { hardware ethernet " + a + "; } host n2 { hardware ethernet " + b + "; }":        "old-box 0a:00:01\nn2 0a:00:02",
		"host a_b { hardware ethernet " + a + "; } host a_b { hardware ethernet " + b + "; }":           "a-b 0a:00:01 0a:00:02",
		"host a_b { hardware ethernet " + a + "; option host-name n1; }":                                "n1 0a:00:01",
		"Name : old_box\nNetboot Enabled : False\nInterface ===== : eth0\nMAC Address : " + a:           "old-box 0a:00:01 boot=local",
		"\"n1\";\"" + a + "\"":     "n1 0a:00:01",
		"name,desc\nn1,'=spare":    "n1 description==spare",
		a + " 52540000000e":        "52540000000e 0a:00:01",
		a + " 10.0.0.7 10.0.0.1":   "10.0.0.7 0a:00:01=10.0.0.1",
		a + " host\n" + b + " mac": "host 0a:00:01\nmac 0a:00:02",
		a + ",n1,10.0.0.1,12h":     "n1 0a:00:01=10.0.0.1",
		"dhcp-host=" + a + ",set:x\ndhcp-option-force=tag:x,12,\"3\"":                           "3 0a:00:01",
		"Object name: n1\n    mac=" + a:                                                         "n1 0a:00:01",
		"n1:\n  network devices:\n    eth0:\n      hwaddr: " + a:                                "n1 0a:00:01",
		a + " 10.0.0.1\n" + b + " n2\f::1 localhost\n10.0.0.1 n1\n10.0.0.2 n2.example.org n2\n": "n1 0a:00:01=10.0.0.1\nn2 0a:00:02=10.0.0.2",
	} {
		if l, err := read(text); err != nil || describe(l) != want {
			t.Errorf("Read(%q) = %q, %v; want %q", text, describe(l), err, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	for text, want := range map[string]string{
		"dhcp-host=" + a + ",\u00a0n1":                              "a:1: the line contains a no-break space",
		"dhcp-host=52-54-00-0a-00-01,n1":                            "the line has two names",
		"Name : n1\nNetboot Enabled : Fals\nInterface ===== : eth0": `a:1: netboot of "n1"`,
		"nodes:\n\tn1: {}":                                          "a:2: character 1 is a tab",
		"name,mac,desc\nn1," + a + ",Z\xfcrich":                     "a:2: the line is not UTF-8",
		"x web1":                                                    `a:1: not a MAC address: "x"`,
		a + " n1\n52:54:00:0a:00 n2":                                `a:2: not a MAC address: "52:54:00:0a:00"`,
		a + " n1\n10.0.0.2 n2":                                      "a:2: the line has no MAC address",
		a + " n1 10.0.0.256":                                        `a:1: "10.0.0.256" is not an IPv4 address`,
		a + " n1 fd00::1":                                           "works over IPv4 only",
		a + " n1 web":                                               "use CSV with a header",
		a + " n_1":                                                  `"n_1" is not a valid machine name: it contains "_"`,
		a + " n1\f" + a + " n2":                                     "b:1: the MAC address " + a + " also belongs to n1 in a:1",
		a + " n1 10.0.0.1\n" + a + " n1 10.0.0.2":                   "has two IP addresses",
		"10.0.0.1 n1":                                               "also specify a file such as /etc/ethers",
		"name,mac\nn1,5.254E+11":                                    `a:2: not a MAC address: "5.254E+11"`,
		"title\nname,mac\n\nn1," + a + "," + b:                      "a:4: the row has 3 cells",
		"name,mac\nn1,\"" + a + "\nn2," + b:                         "a:2: a double quote is missing",
		"name,host,mac\n":                                           "both set the field name",
		"name,group\nn1,x\nn1,y":                                    "a:3: n1 has a different group than in a:2",
		"name,debug\nn1,10":                                         "use 0 to 9",
		"name,group\n,x":                                            "neither a name nor a MAC address",
		"host n1 { hardware ethernet " + a + ";":                    "ends inside a declaration",
		"host n1 { hardware ethernet " + a + " }":                   "a semicolon",
		"nodes:\n  n1:\n    profiles: {a: b}":                       `a:2: "n1" has a repeated key, or a value of the wrong type, in line 3`,
		`{"name": "n1", "interfaces": {"eth0": {}},`:                "unexpected end of input",
		"PK\x03\x04\x00":                                            "save it as CSV",
		strings.Repeat("x1 y\n", 25):                                "and 15 more",
	} {
		if l, err := read(text); !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), want) || l.Nodes != nil {
			t.Errorf("Read(%q): %v; want an error with %q", text, err, want)
		}
	}
}

func TestDerivedNameIsNotedAndMergesNoMachines(t *testing.T) {
	first := "host a_b { hardware ethernet " + a + "; }\n"
	if l, err := read(first); err != nil || !strings.Contains(strings.Join(l.Notes, "\n"), `a:1: the label "a_b"`) {
		t.Errorf("notes %q, %v; want one about the label", l.Notes, err)
	}
	for _, other := range []string{"a-b", "a__b"} {
		second := "host " + other + " { hardware ethernet " + b + "; }\n"
		for _, text := range []string{first + second, second + first} {
			if _, err := read(text); err == nil || !strings.Contains(err.Error(), "gives the name a-b") {
				t.Errorf("Read(%q): %v; want a collision", text, err)
			}
		}
	}
}

func FuzzRead(f *testing.F) {
	samples, _ := filepath.Glob("testdata/*.*")
	for i, name := range append(samples, "testdata/hosts") {
		text, _ := os.ReadFile(name)
		f.Add(text, uint8(0))
		f.Add(text, uint8(i))
	}
	for _, c := range inherited {
		f.Add([]byte(c.files), uint8(0))
	}
	f.Fuzz(func(t *testing.T, text []byte, format uint8) {
		formats := append([]string{""}, Formats()...)
		files := split(string(text))
		files[0].Format = formats[int(format)%len(formats)]
		l, err := Read(files...)
		if err != nil && !errors.Is(err, ErrFile) {
			t.Fatalf("error %v does not wrap ErrFile", err)
		}
		seen := make(map[string]bool)
		for _, n := range l.Nodes {
			if n.Name == "" && len(n.Cards) == 0 || n.Name != "" && seen[n.Name] {
				t.Fatalf("the node %+v is empty or repeated", n)
			}
			seen[n.Name] = true
			for _, c := range n.Cards {
				if seen[c.MAC.String()] || !isMAC(c.MAC.String()) || c.Addr.Is6() {
					t.Fatalf("the card %+v is invalid or repeated", c)
				}
				seen[c.MAC.String()] = true
			}
		}
	})
}
