package site

import (
	"strings"
	"testing"
)

// TestExamplesDisabled: an example that cannot work on a machine says why.
func TestExamplesDisabled(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"bridge":   "there is no program ip here (package iproute2)",
		"httpd":    "there is no program apache2ctl or httpd here (package apache2, or httpd)",
		"iptables": "there is no program nft here (package nftables)",
		"nagios":   "Nagios is not on this machine: there is no /no/nagios.cfg",
		"smart":    "there is no program smartctl here (package smartmontools)",
		"snmp":     "there is no program snmpget here (package snmp, or net-snmp-utils)",
		"virt":     "there is no program virsh here (package libvirt-clients, or libvirt-client)",
		"vlan":     "there is no program ip here (package iproute2)",
	} {
		s := newSet(t, nil)
		s.wait = describeTime
		text := strings.Replace(example(t, name), `CONFIGS = ["/etc`, `CONFIGS = ["/no/nagios.cfg"] or ["/etc`, 1)
		s.write(t, name, strings.Replace(text, "\nimport json\n", "\nimport json\nimport os\nos.environ['PATH'] = '/no'\n", 1))
		s.Load(t.Context(), false)
		if o := s.Offer(); len(o.Disabled) != 1 || o.Disabled[0].Reason != name+" describe: exit 1: "+want {
			t.Errorf("%s: %+v; want %s", name, o.Disabled, want)
		}
	}
}
