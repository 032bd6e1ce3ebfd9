// Package network shows a machine's addresses, routes and listening ports, and tests whether it can reach
// other hosts.
package network

import (
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "network",
	Doc:  "Shows and tests the machine's network. It changes nothing.",
	Methods: []module.Method{
		module.Func("addresses", "Lists interfaces and their addresses.", module.Read, addresses, module.MethodOptions{}),
		module.Func("routes", "Lists routes.", module.Read, routes, module.MethodOptions{}),
		module.Func("ports", "Lists listening ports and their programs.", module.Read, ports, module.MethodOptions{}),
		module.Func("check", "Tries to reach a port of another machine.", module.Read, check, module.MethodOptions{}),
		module.Func("http", "Sends a GET request, and checks the response. It follows no redirect, and returns no part "+
			"of the body or the headers.", module.Read, probeHTTP, module.MethodOptions{}),
		module.Func("ping", "Pings another machine (ICMP).", module.Read, ping, module.MethodOptions{}),
		module.Func("resolve", "Looks up a name or an address.", module.Read, resolve, module.MethodOptions{}),
	},
}

// Limits of answers.
const (
	maxInterfaces = 512
	maxAddresses  = 64 // per interface
	maxRoutes     = 4000
	maxPorts      = 3000
	maxRecords    = 1000
)

type none struct{}

// Interfaces is the answer of addresses.
type Interfaces struct {
	Interfaces []Interface `json:"interfaces" doc:"the interfaces, by name; at most 512"`
	Cut        int         `json:"cut,omitempty" doc:"number of interfaces omitted from the list"`
}

// Interface is a network interface.
type Interface struct {
	Name      string   `json:"name" doc:"its name"`
	Up        bool     `json:"up" doc:"whether it is administratively up"`
	State     string   `json:"state" doc:"its operational state: up, down, unknown …"`
	MAC       string   `json:"mac,omitempty" doc:"MAC address"`
	MTU       int      `json:"mtu" doc:"size of the largest packet, in bytes"`
	SpeedMbps int      `json:"speed_mbps,omitempty" doc:"speed of the link, where it has one"`
	Addresses []string `json:"addresses,omitempty" doc:"addresses with their prefix lengths; at most 64"`
	Cut       int      `json:"cut,omitempty" doc:"number of addresses omitted from the list"`
	RxBytes   uint64   `json:"rx_bytes" doc:"bytes received"`
	TxBytes   uint64   `json:"tx_bytes" doc:"bytes sent"`
	RxErrors  uint64   `json:"rx_errors,omitempty" doc:"packets received with errors"`
	TxErrors  uint64   `json:"tx_errors,omitempty" doc:"packets not sent because of errors"`
}

// RoutesIn is the input of routes.
type RoutesIn struct {
	Family string `json:"family" doc:"only IPv4 or only IPv6 routes" default:"all" enum:"all,4,6"`
	All    bool   `json:"all" doc:"include tables other than main, such as the kernel's table of local addresses"`
}

// Routes is the answer of routes.
type Routes struct {
	Routes []Route `json:"routes" doc:"the routes, the default ones first; at most 4000"`
	Cut    int     `json:"cut,omitempty" doc:"number of routes omitted from the list"`
}

// Route is an entry of a routing table.
type Route struct {
	To        string `json:"to" doc:"the destination network; 0.0.0.0/0 and ::/0 are default routes"`
	Via       string `json:"via,omitempty" doc:"the gateway, which may be an IPv6 address for an IPv4 route; missing for a direct route or with nexthop_id"`
	NexthopID uint32 `json:"nexthop_id,omitempty" doc:"the route's next hop object, as ip nexthop lists it"`
	Interface string `json:"interface,omitempty" doc:"the interface"`
	Source    string `json:"source,omitempty" doc:"preferred source address"`
	Metric    uint32 `json:"metric,omitempty" doc:"its metric"`
	Kind      string `json:"kind" doc:"the route type, such as unicast, local or blackhole"`
	Table     uint32 `json:"table" doc:"number of its table; 254 is main"`
	Origin    string `json:"origin,omitempty" doc:"its origin: kernel, boot, static, dhcp, ra or a number"`
}

// PortsIn is the input of ports.
type PortsIn struct {
	Protocol string `json:"protocol" doc:"only ports of this protocol" default:"all" enum:"all,tcp,udp"`
	Port     int    `json:"port" doc:"only this port; 0 means all" default:"0" min:"0" max:"65535"`
}

// Ports is the answer of ports.
type Ports struct {
	Ports []Port `json:"ports" doc:"the ports, by protocol and number; at most 3000"`
	Cut   int    `json:"cut,omitempty" doc:"number of ports omitted from the list"`
}

// Port is a listening TCP port or a bound UDP port.
type Port struct {
	Protocol string `json:"protocol" doc:"tcp or udp"`
	Address  string `json:"address" doc:"the local address; 0.0.0.0 and :: mean all addresses"`
	Port     int    `json:"port" doc:"the port number"`
	UID      uint32 `json:"uid" doc:"uid of its owner"`
	PID      int    `json:"pid,omitempty" doc:"a process that has the port open; missing if the agent is not permitted to see that process, or if the kernel itself uses the port"`
	Program  string `json:"program,omitempty" doc:"name of that process"`
}

// CheckIn is the input of check.
type CheckIn struct {
	Host     string  `json:"host" doc:"name or address" required:"true" min:"1" max:"253" pattern:"[A-Za-z0-9_.:%-]+"`
	Port     int     `json:"port" doc:"the port" required:"true" min:"1" max:"65535"`
	Protocol string  `json:"protocol" doc:"the protocol" default:"tcp" enum:"tcp,udp"`
	Seconds  float64 `json:"seconds" doc:"how long to wait" default:"3" min:"0.01" max:"50" unit:"seconds"`
	Payload  string  `json:"payload" doc:"the UDP payload; a server answers only requests that it understands" max:"1400"`
}

// Checked is the answer of check.
type Checked struct {
	Reached bool    `json:"reached" doc:"whether the port responded"`
	State   string  `json:"state" doc:"open, refused (nothing listens there), silent (no response in time), unreachable or unresolved"`
	Address string  `json:"address,omitempty" doc:"the address that was tried"`
	Millis  float64 `json:"millis" doc:"how long it took, in milliseconds"`
	Detail  string  `json:"detail,omitempty" doc:"the error"`
}

// ResolveIn is the input of resolve.
type ResolveIn struct {
	Name    string  `json:"name" doc:"a name, or an address for a reverse lookup" required:"true" min:"1" max:"253" pattern:"[A-Za-z0-9_.:%-]+"`
	Type    string  `json:"type" doc:"the record type; addresses are also looked up in /etc/hosts" default:"address" enum:"address,cname,mx,ns,txt,srv,ptr"`
	Server  string  `json:"server" doc:"a name server's address, with an optional port; default: those in /etc/resolv.conf" max:"128" pattern:"[A-Za-z0-9_.:%\\[\\]-]*"`
	Seconds float64 `json:"seconds" doc:"how long to wait" default:"5" min:"0.01" max:"50" unit:"seconds"`
}

// Resolved is the answer of resolve.
type Resolved struct {
	Name    string   `json:"name" doc:"the name that was looked up"`
	Type    string   `json:"type" doc:"the record type"`
	Found   bool     `json:"found" doc:"whether any record was found"`
	Records []string `json:"records,omitempty" doc:"the records, sorted; at most 1000"`
}
