package routes

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"dominion/call"
	"dominion/delegation"
	"dominion/internal/machine/label"
	"dominion/internal/wire/session"
	"dominion/target"
)

// knownNames are the names of an overlord's last census. It need not send them again, which matters if they fold badly.
type knownNames struct {
	names  []string
	digest []byte
}

func digestNames(names []string) []byte {
	digest := sha256.Sum256([]byte(strings.Join(names, ",")))
	return digest[:]
}

// decodeCensus checks the census of a page, and expands it. known has the names that the question has named by digest.
func decodeCensus(page session.MapResult, known []string) (*census, error) {
	in := page.Census
	malformed := func(what string) error {
		return call.Errorf(call.Invalid, "its list of machines is malformed: %s",
			what)
	}
	if page.More || len(in.Classes) > session.MaxMapPage {
		return nil, malformed("it has an unexpected further page, or too many categories of machines")
	}

	c := &census{names: known, classes: in.Classes, rows: page.Machines}
	if !in.IsKnown {
		var err error
		if c.names, err = target.Unfold(in.Names); err != nil {
			return nil, malformed("the machine names cannot be expanded")
		}
	}

	var isValid bool
	if c.classOf, isValid = decodeRuns(in.Runs, len(c.classes), len(c.names)); !isValid {
		return nil, malformed("it does not assign exactly one category to each machine")
	}
	isBadKey := func(key string) bool { return label.CheckKey(key) != nil }
	for i := range c.classes {
		keys := c.classes[i].LabelKeys
		if len(keys) > label.PerMachine || slices.ContainsFunc(keys, isBadKey) {
			c.classes[i].LabelKeys = nil
		}
	}
	return c, nil
}

// decodeRuns returns the class of each of some names.
func decodeRuns(runs []byte, classes, names int) (classOf []int, isValid bool) {
	classOf = make([]int, 0, names)
	for len(runs) > 0 {
		run, size := binary.Uvarint(runs)
		if size <= 0 || classes == 0 || run/uint64(classes) >= uint64(names-len(classOf)) {
			return nil, false
		}
		for range run/uint64(classes) + 1 {
			classOf = append(classOf, int(run%uint64(classes)))
		}
		runs = runs[size:]
	}
	return classOf, len(classOf) == names
}

// keepCensus adds the census of a page to a report. Each machine counts against its branch like a row without a key.
func (p *prober) keepCensus(r *report, page session.MapResult) error {
	// A few bytes can name a million machines, so a branch must be refused before it expands many such lists at once.
	p.expanding.Lock()
	defer p.expanding.Unlock()
	if err := p.spend(r.path[0], 0); err != nil {
		return err
	}

	c, err := decodeCensus(page, r.known.names)
	if err != nil {
		_ = p.spend(r.path[0], branchBytes/4) // The error above says more.
		return err
	}
	size := 0
	for _, name := range c.names {
		size += outlineSize(r.path, name)
	}
	for i := range c.classes {
		size += classSize(&c.classes[i])
	}
	if err := p.spend(r.path[0], size); err != nil {
		return err
	}

	if !page.Census.IsKnown {
		r.known = knownNames{c.names, digestNames(c.names)}
	}
	c.fillReport(r)
	return nil
}

// outlineSize is what a machine of a census counts against branchBytes.
func outlineSize(path delegation.Path, name string) int {
	size := machineSize(&session.MapMachine{Name: name})
	for _, hop := range path {
		size += len(hop) + 1
	}
	return size
}

// rememberNames keeps the names of a survey's censuses for the next survey. A site without one keeps its last.
func (rt *Router) rememberNames(s *survey) {
	known := make(map[string]knownNames)
	for _, sub := range s.subs {
		if sub.report != nil && sub.report.classes != nil {
			known[sub.via] = sub.report.known
		} else {
			known[sub.via] = rt.recallNames(sub.via)
		}
	}
	rt.knownNames.Store(&known)
}

func (rt *Router) recallNames(via string) knownNames {
	if known := rt.knownNames.Load(); known != nil {
		return (*known)[via]
	}
	return knownNames{}
}
