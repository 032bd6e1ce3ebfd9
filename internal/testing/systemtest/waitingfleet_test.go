//go:build system

package systemtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/recheck"
	"dominion/internal/testing/fleettest"
	"dominion/internal/testing/fleettest/clock"
	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

// network leads to an overlord, and can be cut. The overlord notices a cut at once, and its peers only at the end.
type network struct {
	proxy *fleettest.Proxy
	line  *cable
}

func newNetwork(t *testing.T, to string) *network {
	proxy := fleettest.NewProxy(t, to, 1)
	return &network{proxy, newCable(t, proxy.Address())}
}

func (n *network) address() string { return n.line.Addr().String() }

func (n *network) cut() {
	n.line.pulled.Store(true)
	n.proxy.CutAll()
}

func (n *network) mend() { n.line.pulled.Store(false) }

// place is where a machine is when a ground changes.
type place string

const (
	connected   place = "connected"
	cutOff      place = "cut off"      // It holds the work, and is back before the work is due.
	switchedOff place = "switched off" // It is back when the work is overdue.
	subCutOff   place = "its sub-overlord is cut off"
)

// member is a machine of a waitingFleet.
type member struct {
	name      string
	at        *site // at is its own overlord.
	place     place
	bystander bool // No change aims at it.
	streams   bool // It has the terminals and tunnels. The other machines run one call at a time.
	released  bool
	steps     bool     // It runs the list of steps, and no other order.
	flags     []string // flags are further ones of its agent.
	agent     *daemon
	pids      []string // pids has those of all its agents, as a ledger shows them.
}

// waitingFleet is an overlord and two sub-overlords, with machines in every place. The policy lets bob do everything
// on the group web, which has all of them.
type waitingFleet struct {
	*site
	clock    *clock.Clock
	low, far *site
	bob      *user
	admin    *user // admin keeps machines busy. With a roster, root cannot.
	members  []*member
	networks map[*site]*network // networks has those of the machines that are cut off, by their overlord.
	uplink   *network           // uplink joins far to the top.
}

const bobsPolicy = `
- {operators: bob, methods: '*', targets: '@web'}
- {operators: bob, methods: rules.set, targets: '*'}
- {operators: alice, methods: '*', targets: '*'}
`

// newWaitingFleet starts the fleet for a column of the table. In CI, the columns take turns in having most machines
// below a sub-overlord or at the top. At night each has both.
func newWaitingFleet(t *testing.T, column int) *waitingFleet {
	f := &waitingFleet{clock: clock.New(t, 1), networks: make(map[*site]*network)}
	f.site = newSite(t, program.Clock(t), f.clock.Env())
	f.up("--autosign", "a-*", "--config", f.write("overlord.yaml", "policy: "+f.write("policy.yaml", bobsPolicy)))
	f.uplink = newNetwork(t, f.address)
	beyond := *f.site
	beyond.address = f.uplink.address()
	f.low, f.far = f.sub(f.site, "low"), beyond.sub(f.site, "far")
	for level, s := range []*site{f.low, f.site} {
		f.networks[s] = newNetwork(t, s.address)
		// Only the machines at the top can show that a revoked sub-overlord does not affect them.
		if !night.Samples(level, 2, column, len(changes)) && changes[column].ground != recheck.OverlordRevoked {
			continue
		}
		prefix := []string{"low", "a"}[level]
		f.join(&member{name: prefix + "-by", at: s, place: connected, bystander: true})
		f.join(&member{name: prefix + "-bycut", at: s, place: cutOff, bystander: true})
		f.join(&member{name: prefix + "-on", at: s, place: connected})
		f.join(&member{name: prefix + "-cut", at: s, place: cutOff})
		f.join(&member{name: prefix + "-off", at: s, place: switchedOff})
		f.join(&member{name: prefix + "-tty", at: s, place: connected, streams: true})
		f.join(&member{name: prefix + "-bytty", at: s, place: connected, streams: true, bystander: true})
	}
	f.join(&member{name: "far-on", at: f.far, place: subCutOff})
	f.join(&member{name: "far-by", at: f.far, place: subCutOff, bystander: true})
	f.join(&member{name: "a-step", at: f.site, place: connected, steps: true})
	f.join(&member{name: "a-stepby", at: f.site, place: cutOff, steps: true, bystander: true})
	f.join(&member{name: "low-step", at: f.low, place: cutOff, steps: true})
	f.join(&member{name: "far-step", at: f.far, place: subCutOff, steps: true})
	f.join(&member{name: "a-oldby", at: f.site, place: connected, released: true, bystander: true})
	f.join(&member{name: "a-oldon", at: f.site, place: connected, released: true})
	f.join(&member{name: "a-oldcut", at: f.site, place: cutOff, released: true})
	f.join(&member{name: "a-oldoff", at: f.site, place: switchedOff, released: true})
	f.bob, f.admin = f.loginPerson("bob"), f.root
	f.awaitSessions(f.members, true)
	f.root.do("map build")
	f.root.do("group set web " + listOf(f.members))
	return f
}

func (f *waitingFleet) join(m *member) {
	f.members = append(f.members, m)
	f.switchOn(m)
}

// switchOn starts a machine's agent.
func (f *waitingFleet) switchOn(m *member) {
	s, address := *m.at, m.at.address
	if m.place == cutOff {
		address = f.networks[m.at].address()
	}
	config := cheapInventory()
	if m.released {
		s.binary = program.LastRelease(f.t)
	}
	if !m.streams {
		config += "max_running: 1\n"
	}
	s.config = s.write(m.name+".yaml", config)
	m.agent = s.agent(m.name, append([]string{"--overlord", address}, m.flags...)...)
	m.pids = append(m.pids, strconv.Itoa(m.agent.pid()))
}

// where returns the machines that fit.
func (f *waitingFleet) where(fits func(*member) bool) []*member {
	return slices.DeleteFunc(slices.Clone(f.members), func(m *member) bool { return !fits(m) })
}

func listOf(members []*member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.name)
	}
	return strings.Join(names, ",")
}

// awaitSessions waits until the own overlord of each machine has a session with it, or has none.
func (f *waitingFleet) awaitSessions(members []*member, want bool) {
	f.t.Helper()
	for _, m := range members {
		f.until(fmt.Sprintf("%s is connected: %t", m.name, want), func() bool {
			return m.at.machine(m.name).GetConnected() == want
		})
	}
}

// scatter brings every machine to its place.
func (f *waitingFleet) scatter() {
	f.uplink.cut()
	for _, n := range f.networks {
		n.cut()
	}
	for _, m := range f.where(func(m *member) bool { return m.place == switchedOff }) {
		m.agent.kill()
	}
	f.awaitSessions(f.where(func(m *member) bool { return m.place == cutOff || m.place == switchedOff }), false)
	f.until("far is away", func() bool { return !f.machine("far").GetConnected() })
}

func (f *waitingFleet) mendNetworks() {
	f.uplink.mend()
	for _, n := range f.networks {
		n.mend()
	}
}

// setPolicy puts a policy in force at the overlord of a site that was started with the file policy.yaml.
func (s *site) setPolicy(lines string) {
	s.write("policy.yaml", lines)
	before := strings.Count(s.overlord.said(), "configuration reloaded")
	s.overlord.signal(syscall.SIGHUP)
	s.until("the policy is read", func() bool {
		return strings.Count(s.overlord.said(), "configuration reloaded") > before
	})
}

// keepsTimed reports whether an agent of the site has a timed order on its disk.
func (s *site) keepsTimed(machine, job string) bool {
	_, err := os.Stat(filepath.Join(s.dir, machine, "timed", job))
	return err == nil
}

// openJobs returns the open jobs of an operator.
func (s *site) openJobs(operator string) []*apipb.Job {
	s.t.Helper()
	resp, err := s.conn.Fleet.Jobs(s.t.Context(), &apipb.JobsRequest{
		Open:     true,
		Operator: operator,
	})
	noError(s.t, err)
	return resp.Jobs
}

// noticesOf returns the texts of the overlord's notices about a subject.
func (s *site) noticesOf(subject string) (texts string) {
	for _, n := range s.status().Notices {
		if n.Subject == subject {
			texts += n.Text + "\n"
		}
	}
	return texts
}

// runs returns how often a machine has run the command of a ledger.
func (m *member) runs(l *ledger) int {
	return len(slices.DeleteFunc(l.lines(), func(pid string) bool { return !slices.Contains(m.pids, pid) }))
}

// dropped reports whether a machine's agent has given up a job that waited there.
func (m *member) dropped(job string) bool {
	return m.agent.saidOf("order dropped", job) || m.agent.saidOf("steps told to stop", job)
}

// saidOf reports whether a daemon has logged a message about a job.
func (d *daemon) saidOf(message, job string) bool {
	return slices.ContainsFunc(strings.Split(d.said(), "\n"), func(line string) bool {
		return strings.Contains(line, message) && strings.Contains(line, job)
	})
}

// hasRules reports whether a machine uses rules from its overlord.
func (m *member) hasRules() bool {
	return m.at.keepsRules(m.name) && !strings.Contains(m.agent.said(), "rules not used")
}

// keepsRules reports whether an agent of the site has shared rules on its disk.
func (s *site) keepsRules(machine string) bool {
	kept, _ := os.ReadFile(filepath.Join(s.dir, machine, "rules"))
	return strings.Contains(string(kept), `"body"`)
}

// keepsSchedule reports whether an agent of the site has a schedule on its disk, and no maintenance for it.
func (s *site) keepsSchedule(machine string) bool {
	documents, _ := filepath.Glob(filepath.Join(s.dir, machine, "schedules", "[0-9a-f]*"))
	state, _ := os.ReadFile(filepath.Join(s.dir, machine, "schedules", "state"))
	return len(documents) > 0 && len(state) > 0 && !strings.Contains(string(state), "rest_until")
}
