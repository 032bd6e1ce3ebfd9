//go:build system

package systemtest_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/night"
	"dominion/internal/testing/fleettest/program"
)

const policyFile = "overlord/policy.yaml"

// A policyText gives its holders, and always alice, the rights to ping and to make tokens.
type policyText struct {
	text    string
	holders map[string]bool
	isStale bool // isStale reports whether a reload has stored another policy since this one was written.
}

// rightsStory is two hosts on PostgreSQL, and a model of who may still have a right.
type rightsStory struct {
	*pair
	random  *rand.Rand
	people  map[string]*user
	files   [2]*policyText    // A nil file is missing.
	first   policyText        // first gives everybody the right. The first event takes that away.
	stored  policyText        // stored is the policy of the last reload that succeeded.
	mayHave map[string]bool   // mayHave has its holders, and those of each later edit.
	tokens  map[string]string // tokens has the maker of each unused token, by its file.
	serial  int
}

func TestFleetRightThatIsGoneStaysGone(t *testing.T) {
	t.Parallel()
	r := newRightsStory(t)
	events := map[string]func(){
		"edit":               func() { r.edit(r.random.IntN(2)) },
		"edit and reload":    func() { r.edit(r.active); r.reload() },
		"take all away":      func() { r.write(r.active, nil); r.reload() },
		"reload":             r.reload,
		"copy to standby":    r.copyToStandby,
		"revert the standby": func() { r.put(1-r.active, r.first) },
		"lose a file":        r.loseFile,
		"restart":            r.restart,
		"failover":           r.failOver,
		"backup":             r.backUp,
		"restore":            func() { r.restore(false) },
		"restore everything": func() { r.restore(true) },
		"make tokens":        r.makeTokens,
		"use tokens":         r.useTokens,
	}

	story := []string{"take all away", "use tokens", "failover", "reload", "restore", "restore everything"}
	for range night.Or(3, 20) {
		names := slices.Sorted(maps.Keys(events))
		r.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		story = append(story, names...)
	}
	for _, name := range story {
		t.Logf("%s, with host %d active; these may have the right: %v", name, r.active, r.mayHave)
		events[name]()
		if r.check(); t.Failed() {
			return
		}
	}
}

func newRightsStory(t *testing.T) *rightsStory {
	r := &rightsStory{
		pair: newPair(t, program.Today(t), 1), random: rand.New(rand.NewPCG(night.Seed(t), 0)),
		people: make(map[string]*user), mayHave: make(map[string]bool), tokens: make(map[string]string),
	}
	a, b := r.hosts[0], r.hosts[1]
	for _, name := range []string{"bob", "carol", "dave"} {
		token := a.write(name+".token", a.root.do("operator add "+name).word())
		r.people[name] = a.user(name)
		r.people[name].do("login --overlord "+a.address+","+b.address+" --pin "+a.pin+" --token-file", token, name)
	}

	r.write(0, map[string]bool{"bob": true, "carol": true, "dave": true})
	r.reload()
	r.first = r.stored
	r.first.isStale = true
	r.copyToStandby()
	r.makeTokens()
	r.backUp()
	return r
}

func (r *rightsStory) host() *site { return r.hosts[r.active] }

func (r *rightsStory) edit(host int) {
	holders := make(map[string]bool)
	for _, name := range slices.Sorted(maps.Keys(r.people)) {
		if r.random.IntN(3) > 0 {
			holders[name] = true
		}
	}
	r.write(host, holders)
}

func (r *rightsStory) write(host int, holders map[string]bool) {
	r.serial++
	names := strings.Join(append(slices.Sorted(maps.Keys(holders)), "alice"), ",")
	text := fmt.Sprintf("# edit %d\n- {operators: %q, methods: 'test.ping,token.create', targets: '*'}\n", r.serial, names)
	r.put(host, policyText{text: text, holders: holders})
	maps.Copy(r.mayHave, holders)
}

func (r *rightsStory) put(host int, p policyText) {
	r.hosts[host].write(policyFile, p.text)
	r.files[host] = &p
}

func (r *rightsStory) copyToStandby() {
	if file := r.files[r.active]; file != nil {
		r.put(1-r.active, *file)
	}
}

func (r *rightsStory) loseFile() {
	if host := r.random.IntN(2); r.files[host] != nil {
		r.hosts[host].removeFile(policyFile)
		r.files[host] = nil
	}
}

// reload acts as a careful administrator, who insists only on a file that she has just written.
func (r *rightsStory) reload() {
	s, file := r.host(), r.files[r.active]
	before := s.root.run("policy", "show", "--text").out.String()
	said := s.reload(s.overlord)
	if strings.Contains(said.err.String(), "--replace-policy") && file != nil && !file.isStale {
		said = s.root.do("reload --replace-policy")
	}

	switch hasReloaded := strings.Contains(said.out.String(), "reloaded"); {
	case !hasReloaded && file != nil && !file.isStale:
		r.t.Fatalf("the reload of a new file fails: %s", said.err)
	case !hasReloaded || file.text == before:
		return
	case file.isStale:
		r.t.Fatalf("a reload has replaced\n%swith the stale file\n%s", before, file.text)
	}

	r.stored = *file
	r.mayHave = make(map[string]bool)
	maps.Copy(r.mayHave, file.holders)
	if other := r.files[1-r.active]; other != nil && other.text != file.text {
		other.isStale = true
	}
	for name, u := range r.people {
		if r.mayPing(u) != file.holders[name] {
			r.t.Errorf("after a reload of\n%s%s has the wrong right", file.text, name)
		}
	}
}

func (r *rightsStory) restart() {
	r.hosts[1-r.active].overlord.stop()
	r.host().overlord.kill()
	r.start()
	r.startStandby()
}

func (r *rightsStory) failOver() {
	r.host().overlord.stop()
	r.active = 1 - r.active
	r.awaitMachine()
	r.startStandby()
}

func (r *rightsStory) start() {
	r.host().launch(r.pair.restart[r.active]...)
	r.awaitMachine()
}

func (r *rightsStory) startStandby() {
	standby := r.hosts[1-r.active]
	standby.launch(r.pair.restart[1-r.active]...)
	standby.awaitStandby()
}

func (r *rightsStory) awaitMachine() {
	s := r.host()
	s.until("the machine is connected", func() bool {
		return strings.Contains(s.root.run("ping", "m01", "-o", "json").out.String(), `"answered": 1`)
	})
}

func (r *rightsStory) backUp() { r.hosts[0].root.do("backup backup.tar.gz") }

// restore goes back to the last backup. With isAllLost, the first host's disk and the database are gone, so that only
// the machine remembers a later policy.
func (r *rightsStory) restore(isAllLost bool) {
	r.hosts[1-r.active].overlord.stop()
	r.host().overlord.stop()
	r.active = 0
	s, flags := r.hosts[0], []string{"--replace", "--replace-store", "--store", r.pair.restart[0][1]}
	if isAllLost {
		noError(r.t, os.RemoveAll(s.state))
		url := r.server.Database()
		r.pair.restart[0][1], r.pair.restart[1][1] = url, url
		flags = []string{"--replace", "--store", url}
	}
	s.restore(flags...).exits(0)

	text, _ := os.ReadFile(s.dir + "/" + policyFile) // The archive may have none.
	switch kept := r.files[0]; {
	case kept != nil && !isAllLost && kept.text != string(text):
		r.t.Errorf("the restore has replaced the newer file\n%s", kept.text)
	case text == nil:
		r.files[0] = nil
	case string(text) == r.stored.text:
		r.files[0] = new(r.stored)
	case kept == nil || isAllLost:
		r.files[0] = &policyText{text: string(text), isStale: true}
	}

	r.start()
	s.root.do("recover --confirm")
	clear(r.tokens) // The recovery has revoked them, or the store has lost them.
	if strings.Contains(s.root.run("status").out.String(), "a restore has lost that change") {
		for name, u := range r.people {
			if r.mayPing(u) {
				r.t.Errorf("%s may act while the policy is not known", name)
			}
		}
		s.reload(s.overlord).exits(1)
		r.put(0, r.stored)
		s.root.do("reload --replace-policy")
	}
	r.startStandby()
}

func (r *rightsStory) makeTokens() {
	makers := maps.Clone(r.people)
	makers["alice"] = r.alice
	for _, name := range slices.Sorted(maps.Keys(makers)) {
		r.serial++
		if token := makers[name].run("token", "create", "--name", "x*").word(); token != "" {
			r.tokens[r.hosts[0].write(fmt.Sprint("token", r.serial), token)] = name
		}
	}
}

// useTokens lets an agent try each token.
func (r *rightsStory) useTokens() {
	s := r.hosts[0]
	for _, file := range slices.Sorted(maps.Keys(r.tokens)) {
		r.serial++
		name, maker := fmt.Sprint("x", r.serial), r.tokens[file]
		agent := s.agent(name, "--overlord", r.host().address, "--token-file", file)
		isRefused := func() bool { return strings.Contains(agent.said(), maker+" no longer has the right token.create") }
		hasEnrolled := func() bool { return strings.Contains(r.host().root.do("cert list").word(), name+" ") }
		s.until("the overlord has judged the token", func() bool { return isRefused() || hasEnrolled() })
		agent.kill()

		switch {
		case maker == "alice" && isRefused():
			r.t.Error("alice's token is refused")
		case maker != "alice" && hasEnrolled() && !r.mayHave[maker]:
			r.t.Errorf("%s has no right, but the token enrols a machine", maker)
		}
		if hasEnrolled() { // A recovery would wait for it.
			r.host().root.do("machines remove", name)
		}
	}
	clear(r.tokens)
}

func (r *rightsStory) mayPing(u *user) bool {
	return strings.Contains(u.run("call", "m01", "test.ping", "-o", "json").out.String(), `"answered": 1`)
}

func (r *rightsStory) check() {
	if !r.mayPing(r.alice) {
		r.t.Error("alice has lost a right that no policy has taken")
	}
	for name, u := range r.people {
		if !r.mayHave[name] && r.mayPing(u) {
			r.t.Errorf("%s has got the right back", name)
		}
	}
}
