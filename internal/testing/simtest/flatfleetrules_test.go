package simtest

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"dominion/internal/minion"
	"dominion/internal/testing/fleettest/memnet"
	"dominion/internal/text/nameset"
)

// These properties compare the restrictions of a tree with those of a flat fleet, at every overlord.

var (
	// limitedOperators have lines in comparedPolicy that exclude machines. dave may do anything.
	limitedOperators = []string{"alice", "bob", "carol"}
	sparingTargets   = []string{"*!@prod", "*!@pool", "* --where !has(labels.rack)"}
)

// verdicts has the machines that run an order, by the operator who names them, or by dave's target.
type verdicts map[string]map[string]bool

// listRunning gives an order at an overlord, and returns the machines that have run it.
func (f *comparedFleet) listRunning(operator, at, target string) []string {
	ran := f.ledger("ran")
	f.users[operator+":"].try("run "+target+" --overlord "+f.overlords[at].Address+" --context "+operator+" --shell --",
		ran.Line)

	var names []string
	for _, name := range ran.Runs() { // A ledger knows a machine by its state directory.
		names = append(names, cmp.Or(f.renamed[name], name))
	}
	return nameset.Sort(names)
}

// findVerdicts tries each operator on each machine of a flat fleet.
func (f *comparedFleet) findVerdicts() verdicts {
	all := make(verdicts)
	note := func(key string, names []string) {
		if all[key] == nil {
			all[key] = make(map[string]bool)
		}
		for _, name := range names {
			all[key][name] = true
		}
	}
	for _, operator := range limitedOperators {
		for _, name := range f.layout.machines {
			note(operator, f.listRunning(operator, topName, name))
		}
	}
	for _, target := range append(sparingTargets, "*") {
		note(target, f.listRunning("dave", topName, target))
	}
	return all
}

// ruledTree is a tree, and what a flat fleet would allow.
type ruledTree struct {
	*comparedFleet
	life    *siteLife
	random  *rand.Rand
	allowed verdicts
	places  map[string][]string // places has the overlords of each machine, by its present name.
	sites   []string
	story   []string
}

// restriction is a property of a tree.
type restriction struct {
	name  string
	check func(*ruledTree)
}

func TestTreeGivesTheRightsOfAFlatFleet(t *testing.T) {
	forEachLayout(t, func(t *testing.T, l *layout, random *rand.Rand) {
		checkRestrictions(t, l, random, []restriction{
			{"operators use any overlord", (*ruledTree).checkEveryOverlord},
			{"a site adds no right", (*ruledTree).checkSiteAddsNoRight},
			{"waiting work follows the policy", (*ruledTree).checkWaitingWork},
			{"no operator gets the host above a denied machine", (*ruledTree).checkHosts},
		})
	})
}

func TestTreeKeepsItsRestrictionsThroughChangesAndOutages(t *testing.T) {
	forEachLayout(t, func(t *testing.T, l *layout, random *rand.Rand) {
		checkRestrictions(t, l, random, []restriction{
			{"events spare the same machines", (*ruledTree).checkEvents},
			{"a site that is cut off decides as before", (*ruledTree).checkCutLink},
		})
	})
}

func checkRestrictions(t *testing.T, l *layout, random *rand.Rand, properties []restriction) {
	var allowed verdicts
	simulate(t, func(_ *testing.T, top *site) {
		top.config.Policy = top.write("policy.yaml", comparedPolicy)
		allowed = startComparedFleet(top, l, false).findVerdicts()
	})

	for _, property := range properties {
		t.Run(property.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, top *site) {
				top.config.Policy = top.write("policy.yaml", comparedPolicy)
				r := &ruledTree{
					comparedFleet: startComparedFleet(top, l, true), random: random, sites: slices.Clone(l.sites),
					allowed: make(verdicts), places: make(map[string][]string),
				}
				r.life = &siteLife{site: top, agents: l.agents}
				for key, names := range allowed {
					r.allowed[key] = maps.Clone(names)
				}
				for _, name := range l.machines {
					r.places[name] = []string{l.parent[name]}
				}

				defer func() {
					if t.Failed() {
						t.Logf("the events: %q\nthe layout:\n%s", r.story, l)
					}
				}()
				property.check(r)
			})
		})
	}
}

func (r *ruledTree) tell(format string, values ...any) {
	r.story = append(r.story, fmt.Sprintf(format, values...))
}

// listBranch returns the machines that an overlord reaches now.
func (r *ruledTree) listBranch(at string) []string {
	isBelow := func(place string) bool { return place == at || slices.Contains(r.layout.listAbove(place), at) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.places)), func(name string) bool {
		return !slices.ContainsFunc(r.places[name], isBelow)
	})
}

// listAllowed returns the machines in a branch that a flat fleet allows for a key of the verdicts.
func (r *ruledTree) listAllowed(key, at string) []string {
	return slices.DeleteFunc(r.listBranch(at), func(name string) bool { return !r.allowed[key][name] })
}

// wantFlatResults wants the orders at an overlord to run where they would in a flat fleet, within that branch.
func (r *ruledTree) wantFlatResults(at string) {
	r.t.Helper()
	want := func(operator, target string, want []string) {
		r.t.Helper()
		isSite := func(name string) bool { return slices.Contains(r.layout.sites, name) }
		if got := slices.DeleteFunc(r.listRunning(operator, at, target), isSite); !slices.Equal(got, want) {
			r.t.Fatalf("at %s, the order of %s for %s has run on %q; want %q", at, operator, target, got, want)
		}
	}

	for _, operator := range limitedOperators {
		allowed := r.listAllowed(operator, at)
		if len(allowed) > 0 {
			want(operator, strings.Join(allowed, ","), allowed)
		}
		for _, name := range r.listBranch(at) {
			if !r.allowed[operator][name] {
				want(operator, name, nil)
			}
		}
	}
	want("alice", "*!@prod", r.listAllowed("alice", at))
	for _, target := range sparingTargets {
		want("dave", target, r.listAllowed(target, at))
	}
}

func (r *ruledTree) checkEveryOverlord() {
	for _, at := range append(r.sites, topName) {
		r.wantFlatResults(at)
		for _, name := range r.layout.machines {
			if !slices.Contains(r.listBranch(at), name) && len(r.listRunning("dave", at, name)) > 0 {
				r.t.Errorf("an order at %s has run on %s, which is outside its branch", at, name)
			}
		}
	}
}

// spare gives a machine a label that takes it from bob.
func (r *ruledTree) spare(at, name string) *command {
	r.tell("%s labels %s", at, name)
	return r.overlords[at].root.try("label set", name, "rack=z")
}

func (r *ruledTree) noteSpared(name string) {
	r.allowed["bob"][name] = false
	r.allowed[sparingTargets[2]][name] = false
}

// drawMachine prefers a machine that bob may use, so that sparing it makes a difference.
func (r *ruledTree) drawMachine(at string) string {
	if allowed := r.listAllowed("bob", at); len(allowed) > 0 {
		return draw(r.random, allowed)
	}
	return draw(r.random, r.listBranch(at))
}

// drawSpared prefers a machine that somebody must not use. It has only one route.
func (r *ruledTree) drawSpared() (name, at string) {
	for range 20 {
		name = draw(r.random, r.listBranch(topName))
		isFree := r.allowed["alice"][name] && r.allowed["bob"][name] && r.allowed["carol"][name]
		if len(r.places[name]) == 1 && !isFree {
			break
		}
	}
	for len(r.places[name]) > 1 {
		name = draw(r.random, r.listBranch(topName))
	}
	return name, r.places[name][0]
}

func (r *ruledTree) drawOtherOverlord(than string) string {
	return draw(r.random, slices.DeleteFunc(append(slices.Clone(r.sites), topName), func(at string) bool {
		return at == than
	}))
}

// drawSite returns a site that has a machine, if there is one.
func (r *ruledTree) drawSite() (at string) {
	for range 20 {
		if at = draw(r.random, r.sites); len(r.listBranch(at)) > 0 {
			break
		}
	}
	return at
}

func (r *ruledTree) listOwn(at string) []string {
	return slices.DeleteFunc(r.listBranch(at), func(name string) bool { return !slices.Contains(r.places[name], at) })
}

func (r *ruledTree) checkEvents() {
	events := []func(){r.move, r.addRoute, r.rename, r.replace, r.restore, r.rebuild, r.removeSite}
	for _, i := range r.random.Perm(len(events)) {
		events[i]()
		r.bubble.Pass(time.Minute)
		r.wantFlatResults(topName)
		r.wantFlatResults(r.drawSite())
	}
	for _, at := range r.sites {
		r.wantFlatResults(at)
	}
}

func (r *ruledTree) move() {
	name, from := r.drawSpared()
	to := r.drawOtherOverlord(from)
	r.tell("%s moves from %s to %s", name, from, to)
	r.life.move(name, r.overlords[from], r.overlords[to])
	r.overlords[from].root.do("machines remove " + name)
	r.places[name] = []string{to}
}

func (r *ruledTree) addRoute() {
	name, first := r.drawSpared()
	second := r.drawOtherOverlord(first)
	r.tell("%s of %s also enrols at %s", name, first, second)
	r.life.restartAt(name, r.overlords[first], r.overlords[second])
	r.admit(second, name)
	r.places[name] = []string{first, second}
}

// admit signs a machine's request if it needs that, and waits for its session.
func (r *ruledTree) admit(at, name string) {
	s := r.overlords[at]
	s.bubble.Within(10*time.Minute, name+" is connected to "+at, func() bool {
		time.Sleep(time.Second)
		if strings.Contains(s.root.do("cert pending").out.String(), name) {
			s.root.try("cert sign --replace " + name) // The overlord may have admitted it meanwhile.
		}
		return s.machine(name).GetConnected()
	})
}

func (r *ruledTree) rename() {
	old, at := r.drawSpared()
	name := old + "0"
	by := draw(r.random, append(r.layout.listAbove(at), at))
	r.tell("%s renames %s of %s", by, old, at)
	r.users["dave:"].do("machines rename --during-maintenance --context dave --overlord", r.overlords[by].Address, old, name)

	r.renamed = map[string]string{old: name}
	r.places[name] = r.places[old]
	delete(r.places, old)
	r.life.agents[name] = r.life.agents[old]
	for _, names := range r.allowed {
		names[name] = names[old]
	}
}

func (r *ruledTree) replace() {
	name, at := r.drawSpared()
	r.tell("%s of %s is replaced", name, at)
	s := r.overlords[at]
	r.life.agents[name].stop()
	r.life.agents[name] = s.minionWith(name, minion.Config{State: s.path("replacement/" + name)})
	s.root.sees("cert pending", name)
	r.admit(at, name)
}

// restore puts a site back to a state that lacks one of its labels.
func (r *ruledTree) restore() {
	at := r.drawSite()
	s, name := r.overlords[at], r.drawMachine(at)
	revert := s.snapshotOverlord()
	r.spare(at, name).exits(0)
	r.noteSpared(name)

	r.tell("%s is restored", at)
	revert()
	token := r.write("recover.token", r.root.do("token create --role overlord --name "+at).word())
	s.root.do("recover --confirm --token-file " + token)
}

func (r *ruledTree) rebuild() {
	at := r.drawSite()
	r.tell("%s is rebuilt", at)
	s := r.overlords[at]
	r.overlords[r.layout.parent[at]].silence(s)
	r.life.rebuild(s)
	for _, name := range r.listOwn(at) {
		r.admit(at, name)
	}
}

// removeSite loses a site without sub-overlords. Its machines enrol elsewhere, and then the top removes it.
func (r *ruledTree) removeSite() {
	const at = "site3"
	r.tell("%s is lost and removed", at)
	own := r.listOwn(at)
	r.overlords[r.layout.parent[at]].silence(r.overlords[at])
	r.sites = slices.DeleteFunc(r.sites, func(name string) bool { return name == at })
	for _, name := range own {
		r.places[name] = slices.DeleteFunc(r.places[name], func(place string) bool { return place == at })
		if len(r.places[name]) == 0 {
			r.places[name] = []string{r.drawOtherOverlord(at)}
		}
		to := r.places[name][0]
		r.tell("%s goes to %s", name, to)
		r.life.restartAt(name, r.overlords[to])
		r.admit(to, name)
	}
	r.root.try("machines remove --yes " + at).exitsAsStop()
}

func (r *ruledTree) checkCutLink() {
	at := r.drawSite()
	s, parent := r.overlords[at], r.overlords[r.layout.parent[at]]
	r.tell("%s is cut off", at)
	heal := s.Host.CutLink(parent.Host.Host, memnet.Reset)
	r.bubble.Settle()

	unheard := r.drawMachine(at)
	if c := r.spare(topName, unheard).exits(3); !slices.Contains(findMachines(r.t, c.err.String()), at) {
		r.t.Errorf("%s is not named: %s", at, c)
	}
	s.restart()
	r.bubble.Pass(time.Minute)
	r.root.try("status").prints("not confirmed")
	r.wantFlatResults(at)

	own := r.drawMachine(at)
	r.spare(at, own).exits(0)
	r.noteSpared(own)
	r.wantFlatResults(at)

	heal()
	r.bubble.Pass(2 * time.Minute)
	r.noteSpared(unheard)
	r.wantFlatResults(at)
	r.wantFlatResults(topName)
	r.root.try("status").lacks("not confirmed")
}

// isDeniedByTheTop reports whether the top's own marks take a machine from an operator.
func (r *ruledTree) isDeniedByTheTop(operator, name string) bool {
	hasLabel := func(prefix string) bool {
		return slices.ContainsFunc(r.layout.labels, func(e entry) bool {
			return e.at == topName && e.machine == name && strings.HasPrefix(e.value, prefix)
		})
	}
	isInPool := slices.ContainsFunc(r.layout.groups, func(g groupEntry) bool {
		return g.at == topName && g.name == "pool" && slices.Contains(g.members, name)
	})
	return map[string]bool{"alice": hasLabel("env=prod"), "bob": hasLabel("rack="), "carol": isInPool}[operator]
}

func (r *ruledTree) checkSiteAddsNoRight() {
	at := r.drawSite()
	s, branch := r.overlords[at], r.listBranch(at)
	production := draw(r.random, branch)
	r.root.do("label set", production, "env=prod")
	s.Settings().Policy = s.write("policy.yaml", draw(r.random, []string{
		`- {operators: "*", methods: "@admin", targets: "*"}`,
		`- {operators: "*", methods: "*", targets: "*", when: 'labels.env == "test"'}`,
		`- {operators: "*", methods: "*", targets: "@local2"}`,
	}))
	all := strings.Join(branch, ",")
	s.root.do("group set local2 " + all)
	s.restart()
	r.bubble.Pass(time.Minute)
	s.root.do("label set " + all + " env=test")
	s.root.try("label remove " + all + " rack")
	s.root.do("group set prod " + strings.Join(drawSome(r.random, branch), ","))
	s.root.try("group delete pool")
	r.users["erin:"] = r.login("erin")

	for _, operator := range append(limitedOperators, "erin") {
		for _, name := range branch {
			isDenied := operator == "erin" || operator == "alice" && name == production || r.isDeniedByTheTop(operator, name)
			if isDenied && len(r.listRunning(operator, draw(r.random, []string{at, at, topName}), name)) > 0 {
				r.t.Errorf("%s has given %s a right on %s", at, operator, name)
			}
		}
	}
}

func (r *ruledTree) checkWaitingWork() {
	at := r.drawSite()
	for len(r.listAllowed("*", at)) == 0 {
		at = r.drawSite()
	}
	machines := r.listAllowed("*", at)
	ran := make(map[string]*ledger)
	for _, operator := range []string{"alice", "dave"} {
		ran[operator] = r.ledger(operator)
	}
	const wide = `- {operators: "alice, dave", methods: "@admin", targets: "*"}`
	r.setPolicy(wide)
	r.bubble.Settle()
	for operator, l := range ran {
		r.users[operator+":"].do("run "+strings.Join(machines, ",")+" --at +10m --overlord "+r.overlords[at].Address+
			" --context "+operator+" --shell --", l.Line)
	}

	r.setPolicy(strings.Replace(wide, "alice, ", "", 1))
	r.bubble.Pass(11 * time.Minute)
	ran["alice"].ranOn("")
	ran["dave"].ranOn(strings.Join(machines, " "))
}

func (r *ruledTree) checkHosts() {
	for _, host := range r.sites {
		for _, at := range r.layout.listAbove(host) {
			for _, operator := range limitedOperators {
				for _, target := range []string{host, "site*", "*!@prod", "* --where !has(labels.rack)"} {
					if ran := r.listRunning(operator, at, target); slices.Contains(ran, host) {
						r.t.Errorf("at %s, the order of %s for %s has run on %q", at, operator, target, ran)
					}
				}
			}
			if ran := r.listRunning("dave", at, host); !slices.Equal(ran, []string{host}) {
				r.t.Errorf("at %s, the order of dave for %s has run on %q", at, host, ran)
			}
		}
	}
}
