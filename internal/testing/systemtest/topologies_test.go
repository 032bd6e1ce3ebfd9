//go:build system

package systemtest_test

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/store/pgtest"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/testing/fleettest/wait"
	"dominion/internal/wire/session"
)

const (
	returnTime = 2 * time.Minute                    // Every machine answers within this time after an outage.
	breakTime  = session.DeadAfter + 25*time.Second // No session, and no connection through a balancer, outlasts this.
	crashPause = 2 * time.Second                    // The overlord's unit waits this long after an exit.

	balancerAddress = "dc1.example.org:443"
	lanNames        = hubAddress + " dc1.example.org proxy.example.org\n" +
		"192.0.2.1 both.example.org\n192.0.2.2 both.example.org\n"
)

// topology is a way that the manual describes from machines, sub-overlords and operators to their overlord.
type topology struct {
	name      string
	hosts     int
	addresses string                  // addresses are all that the clients know.
	proxy     string                  // proxy is the URL of the clients' HTTP proxy, if they have one.
	config    string                  // config is a text in the manual's block for overlord.yaml, if it has one.
	between   func(s *site) []string  // between returns the command of a balancer or proxy.
	clients   func(*testing.T) string // clients returns the program of the machines, if it is not today's.
	atNight   bool
}

// The order of both lists decides the sample that runs by day.
func listTopologies() []topology {
	return []topology{
		{name: "HAProxyThatClosesNothing", hosts: 2, addresses: balancerAddress, between: prepareLenientHAProxy},
		{name: "OneHost", hosts: 1, addresses: "192.0.2.1:51235"},
		{name: "Proxy", hosts: 2, addresses: "192.0.2.1:51235,192.0.2.2:51235", proxy: proxyURL, between: prepareProxy},
		{name: "OneName", hosts: 2, addresses: "both.example.org:51235"},
		{name: "List", hosts: 2, addresses: "192.0.2.1:51235,192.0.2.2:51235"},
		{
			name: "HAProxyWithReleasedAgents", hosts: 2, addresses: balancerAddress, between: prepareHAProxy,
			clients: func(t *testing.T) string { return program.LastRelease(t) },
		},
		{name: "HAProxy", hosts: 2, addresses: balancerAddress, between: prepareHAProxy},
		{name: "Traefik", hosts: 2, addresses: balancerAddress, between: prepareTraefik, atNight: true},
		{name: "AddressesOfANode", hosts: 2, addresses: "192.0.2.1:51235,both.example.org:51235", atNight: true},
		{
			name: "OneHostOnASharedPort", hosts: 1, addresses: balancerAddress, config: "proxy_protocol_from",
			atNight: true,
			between: func(s *site) []string { return writeHAProxy(s, readNetworksBlock(s.t, "frontend https")) },
		},
	}
}

func TestFleetFindsItsWayBackInEachTopology(t *testing.T) {
	t.Parallel()
	outages := []struct {
		name  string
		cause func(*lanFleet)
	}{
		{"a restart", (*lanFleet).restartHost},
		{"a kill", (*lanFleet).killHost},
		{"a failover and back", (*lanFleet).failOverAndBack},
		{"a break of the host's network", (*lanFleet).unplugHost},
		{"a break of the machines' network", (*lanFleet).cutMachinesOff},
	}
	topologies := listTopologies()
	var fleets sync.WaitGroup // They mostly wait, so all run at once; t.Parallel would allow one for each core.
	defer fleets.Wait()
	var starting sync.Mutex // A start keeps the cores busy.
	start := func(t *testing.T, top topology) *lanFleet {
		starting.Lock()
		defer starting.Unlock()
		return startLANFleet(t, top)
	}

	for row, top := range topologies {
		test := func(t *testing.T) {
			if top.atNight {
				night.Only(t)
			}

			f := start(t, top)
			for column, outage := range outages {
				if night.Samples(row, len(topologies), column, len(outages)) {
					outage.cause(f)
					f.awaitAnswers(outage.name)
				}
			}
		}
		fleets.Go(func() { t.Run(top.name, test) })
	}
}

// readNetworksBlock returns the manual's block of configuration that has a text.
func readNetworksBlock(t *testing.T, text string) string {
	t.Helper()
	for i, part := range strings.Split(string(readFile(t, "../../../docs/operate/networks.md")), "```") {
		if _, block, _ := strings.Cut(part, "\n"); i%2 == 1 && strings.Contains(block, text) {
			return block
		}
	}
	t.Fatalf("the manual has no block with %q", text)
	return ""
}

func writeHAProxy(s *site, config string) []string {
	needPrograms(s.t, "/usr/sbin/haproxy")
	return []string{"/usr/sbin/haproxy", "-db", "-f", s.write("haproxy.cfg", config)}
}

// readHAProxyForTwo returns the manual's example, with the manual's backend for two hosts in it.
func readHAProxyForTwo(t *testing.T) string {
	front, rest, _ := strings.Cut(readNetworksBlock(t, "frontend https"), "\nbackend dominion\n")
	_, web, _ := strings.Cut(rest, "\n")
	return front + "\n" + readNetworksBlock(t, "option httpchk") + web
}

func prepareHAProxy(s *site) []string { return writeHAProxy(s, readHAProxyForTwo(s.t)) }

// prepareLenientHAProxy leaves it to the agents to get away from a host that has become a standby.
func prepareLenientHAProxy(s *site) []string {
	return writeHAProxy(s, strings.ReplaceAll(readHAProxyForTwo(s.t), "on-marked-down shutdown-sessions", ""))
}

func prepareTraefik(s *site) []string {
	if _, err := exec.LookPath("micromamba"); err != nil {
		s.t.Skip("SKIPPED Traefik: micromamba is not installed")
	}
	out, err := exec.CommandContext(s.t.Context(), "micromamba", "create", "--yes", "--quiet", "--prefix", s.dir+"/env",
		"--override-channels", "--channel", "conda-forge", "traefik").CombinedOutput()
	if err != nil {
		s.t.Fatalf("micromamba: %v\n%s", err, out)
	}
	return []string{
		s.dir + "/env/bin/traefik", "--global.checkNewVersion=false", "--entryPoints.websecure.address=:443",
		"--providers.file.filename=" + s.write("routes.yaml", readNetworksBlock(s.t, "HostSNI")),
	}
}

const proxyURL = "http://proxy.example.org:3128"

func prepareProxy(s *site) []string {
	needPrograms(s.t, "tinyproxy")
	return []string{"tinyproxy", "-d", "-c", s.write("tinyproxy.conf", "Port 3128\nTimeout 50\nConnectPort 51235\n")}
}

// lanFleet is an overlord's hosts, and an operator, agents and a sub-overlord that reach them by a topology.
type lanFleet struct {
	t     *testing.T
	lan   lan
	hosts []*site
	alice *user
	names []string
}

func startLANFleet(t *testing.T, top topology) *lanFleet {
	today := program.Today(t)
	office := newSite(t, today)
	f := &lanFleet{t: t, alice: office.user("alice")}
	if top.clients != nil {
		office.binary = top.clients(t)
	}
	var between []string
	if top.between != nil {
		between = top.between(office) // It may download a program, which the LAN could not.
	}

	f.lan = enterLAN(t, office.write("hosts", lanNames))
	f.startHosts(today, top)
	if between != nil {
		office.process("between", between...)
	}
	f.attachClients(office, top)
	f.awaitAnswers("the start")
	return f
}

func (f *lanFleet) startHosts(binary string, top topology) {
	for i := range top.hosts {
		f.hosts = append(f.hosts, newSite(f.t, binary))
		f.lan.addHost(f.hosts[i], i+1)
	}
	first, flags := f.hosts[0], []string{"--autosign", "m*"}
	if top.config != "" {
		flags = append(flags, "--config", first.write("overlord.yaml", readNetworksBlock(f.t, top.config)))
	}
	if top.hosts == 1 {
		first.up(flags...)
		return
	}

	server := pgtest.New(f.t, "listen_addresses = '*'")
	server.WriteFile("pg_hba.conf", "host all all all trust\n")
	server.SQL("postgres", "SELECT pg_reload_conf()")
	flags = append(flags, "--store", strings.Replace(server.Database(), "127.0.0.1", hubAddress, 1))
	first.up(flags...)

	_, token := first.token("host", "--role", "overlord", "--name", "overlord")
	join := []string{"--join", first.address, "--pin", first.pin, "--token-file", token}
	f.hosts[1].launch(slices.Concat(flags, join)...)
	f.hosts[1].awaitStandby()
}

func (f *lanFleet) attachClients(office *site, top topology) {
	first := f.hosts[0]
	office.pin, office.address = first.pin, top.addresses
	var proxy []string
	if top.proxy != "" {
		proxy = []string{"--proxy", top.proxy}
	}
	way := slices.Clone(proxy)
	for address := range strings.SplitSeq(top.addresses, ",") {
		way = append(way, "--overlord", address)
	}
	for i := range 4 {
		f.names = append(f.names, fmt.Sprint("m", i))
		office.agent(f.names[i], way...)
	}

	_, token := first.token("low", "--role", "overlord", "--name", "low")
	config := office.write("low.yaml", "parent_proxy: "+cmp.Or(top.proxy, `""`))
	low, flags := office.below("low", "--token-file", token, "--config", config)
	low.up(flags...)
	low.minion("low-1")
	low.await(1)
	first.await(len(f.names) + 1)
	f.names = slices.Insert(f.names, 0, "low", "low-1")

	invitation := office.write("invitation", first.root.do("operator add alice").out.String())
	f.alice.do("login alice --overlord "+top.addresses+" --pin "+first.pin+" --token-file "+invitation, proxy...)
	f.alice.do("map build")
}

// awaitAnswers repeats an order until every machine has run it.
func (f *lanFleet) awaitAnswers(after string) {
	f.t.Helper()
	began := time.Now()
	var order *command
	wait.Within(f.t, returnTime, "every machine answers after "+after, func() bool {
		order = f.alice.run("run", "*", "--delegate", "--timeout", "10s", "-o", "json", "--", "true")
		return order.cmd.ProcessState.Success()
	})
	order.account(f.names...)
	f.t.Logf("figure: all answer %s after %s", time.Since(began).Round(time.Second), after)
}

func (s *site) isActive() bool {
	return s.root.run("overlord", "health", "--ready").cmd.ProcessState.Success()
}

// findActive returns the index of the active host, once each host is active or stands by.
func (f *lanFleet) findActive() (active int) {
	f.t.Helper()
	wait.Until(f.t, "a host is active", func() bool {
		active = slices.IndexFunc(f.hosts, (*site).isActive)
		return active >= 0
	})
	if len(f.hosts) > 1 {
		f.hosts[1-active].awaitStandby()
	}
	return active
}

func (f *lanFleet) restartHost() {
	active := f.findActive()
	f.hosts[active].overlord.stop()
	if len(f.hosts) > 1 { // The harder case is that the standby wins the race for the store.
		other := f.hosts[1-active]
		other.until("the standby takes over", other.isActive)
	}
	f.hosts[active].launch()
}

func (f *lanFleet) killHost() {
	host := f.hosts[f.findActive()]
	host.overlord.kill()
	time.Sleep(crashPause)
	host.launch()
}

// failOverAndBack stops each host until the other one has served the fleet. A single host stays down for a while.
func (f *lanFleet) failOverAndBack() {
	for range f.hosts {
		host := f.hosts[f.findActive()]
		host.overlord.stop()
		if len(f.hosts) > 1 {
			f.awaitAnswers("a failover")
		} else {
			time.Sleep(breakTime)
		}
		host.launch()
	}
}

// unplugHost cuts the active host off from everything. A standby must serve the fleet before the repair.
func (f *lanFleet) unplugHost() {
	active := f.findActive()
	f.lan.unplugHost(active + 1)
	if len(f.hosts) == 1 {
		time.Sleep(breakTime)
		f.lan.plugHost(active + 1)
		return
	}

	f.awaitAnswers("the loss of a host")
	f.lan.plugHost(active + 1)
	host := f.hosts[active]
	host.until("the host stands by", func() bool {
		if host.overlord.hasEnded() {
			host.launch() // Its unit does the same.
		}
		return strings.Contains(host.root.run("status").err.String(), "stands by")
	})
}

func (f *lanFleet) cutMachinesOff() {
	f.findActive()
	repair := f.lan.dropPorts("443, 3128, 51235")
	time.Sleep(breakTime)
	repair()
}
