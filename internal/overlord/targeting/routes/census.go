package routes

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"dominion/internal/overlord/shared/sessiontable"
	"dominion/internal/overlord/shared/storage"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/target"
)

// maxAgentVersion is the length to which the store cuts the version in a HELLO.
const maxAgentVersion = 64

// census describes the machines directly below one overlord by classes.
type census struct {
	names   []string // names is sorted.
	classOf []int    // classOf has an index of classes for each name.
	classes []session.MapClass
	// rows has the other machines in full, sorted: sub-overlords, and the agent on this overlord's host. The shape of
	// the tree depends on their keys.
	rows []session.MapMachine
}

// classKey is a session.MapClass that can be compared.
type classKey struct {
	isAlive, isCloned, isRefusing, inMaintenance, isEphemeral bool

	version     string
	labelKeys   string // labelKeys is joined by spaces.
	maintenance session.MapMaintenance
}

func (k classKey) toClass() session.MapClass {
	class := session.MapClass{
		Alive: k.isAlive, Version: k.version, Cloned: k.isCloned, Refusing: k.isRefusing,
		LabelKeys: strings.Fields(k.labelKeys), Ephemeral: k.isEphemeral,
	}
	if k.inMaintenance {
		class.Maintenance = &k.maintenance
	}
	return class
}

// takeCensus classifies this overlord's machines. Of the store it reads only the rows of few, and of offline ones.
func (rt *Router) takeCensus(ctx context.Context, ask session.MapArgs) (*census, error) {
	all, periods := rt.Fleet.Names(), rt.Storage.Maintenance().Own()
	c, keys := &census{names: make([]string, 0, len(all))}, make([]classKey, 0, len(all))
	var inFull []string
	for _, name := range all {
		st, ok := rt.Fleet.State(name)
		switch {
		case !ok:
		case st.Sub || name == rt.Config.Name:
			inFull = append(inFull, name)
		case ask.Details:
			c.names, keys = append(c.names, name), append(keys, rt.classifyMachine(name, &st, periods, ask.Groups))
		default:
			c.names, keys = append(c.names, name), append(keys, classKey{isAlive: st.Session != nil})
		}
	}

	var err error
	if c.rows, err = rt.describeAsAsked(ctx, inFull, ask); err != nil {
		return nil, err
	}
	if ask.Details {
		if err := rt.addStoredVersions(ctx, c.names, keys); err != nil {
			return nil, err
		}
	}
	for i, name := range c.names {
		keys[i].isEphemeral = rt.Storage.Ephemeral.Has(name)
	}
	c.numberClasses(keys)
	return c, nil
}

// classifyMachine returns the class of a machine. An offline one lacks its version.
func (rt *Router) classifyMachine(name string, st *sessiontable.State, periods *storage.Maintenance, labels bool) classKey {
	key := classKey{isAlive: st.Session != nil, isCloned: rt.Fleet.CloneText(name) != ""}
	if key.isAlive {
		key.isRefusing = !st.Refusal.Since.IsZero()
		key.version = truncate.Bytes(st.Session.PeerHello().GetAgentVersion(), maxAgentVersion)
	}
	if p := periods.DescribeOne(name); p != nil {
		key.inMaintenance, key.maintenance = true, *maintenanceOf(p)
	}
	if labels {
		key.labelKeys = strings.Join(slices.Sorted(maps.Keys(rt.Storage.Labels.Of(name))), " ")
	}
	return key
}

// addStoredVersions gives the machines without a version that of their last session.
func (rt *Router) addStoredVersions(ctx context.Context, names []string, keys []classKey) error {
	var lacking []string
	for i, name := range names {
		if keys[i].version == "" {
			lacking = append(lacking, name)
		}
	}
	if len(lacking) == 0 { // A census must show a store that cannot be read, as a list does.
		lacking = []string{rt.Config.Name}
	}

	stored, err := rt.Storage.Minions(ctx, lacking, false)
	for i, name := range names {
		if keys[i].version == "" {
			keys[i].version = stored[name].GetAgentVersion()
		}
	}
	return err
}

// numberClasses sets the classes from the key of each name.
func (c *census) numberClasses(keys []classKey) {
	numbers := make(map[classKey]int)
	c.classOf = make([]int, len(keys))
	for i, key := range keys {
		number, isKnown := numbers[key]
		if !isKnown {
			number = len(c.classes)
			numbers[key], c.classes = number, append(c.classes, key.toClass())
		}
		c.classOf[i] = number
	}
}

// encode returns the census for a caller who has the names with the digest known.
func (c *census) encode(known []byte) *session.MapCensus {
	out := &session.MapCensus{Classes: c.classes, IsKnown: slices.Equal(known, digestNames(c.names))}
	if !out.IsKnown {
		out.Names = target.Fold(c.names)
	}

	for rest := c.classOf; len(rest) > 0; {
		length := 1
		for length < len(rest) && rest[length] == rest[0] {
			length++
		}
		out.Runs = binary.AppendUvarint(out.Runs, uint64(length-1)*uint64(len(c.classes))+uint64(rest[0]))
		rest = rest[length:]
	}
	return out
}

// classSize estimates the encoded size of a class.
func classSize(c *session.MapClass) int {
	size := len(c.Version) + 80
	for _, key := range c.LabelKeys {
		size += len(key) + 3
	}
	if p := c.Maintenance; p != nil {
		size += len(p.Operator) + len(p.Reason) + 100
	}
	return size
}

// censusPage returns the census as the only page of an answer. It returns false if that would be too large.
func (rt *Router) censusPage(ctx context.Context, in session.MapArgs) (session.MapResult, bool, error) {
	c, err := rt.takeCensus(ctx, in)
	if err != nil {
		return session.MapResult{}, false, err
	}

	out := session.MapResult{Machines: c.rows, Census: c.encode(in.Known), Detailed: in.Details}
	size := len(out.Census.Names) + 2*len(out.Census.Runs)
	for i := range c.classes {
		size += classSize(&c.classes[i])
	}
	for i := range c.rows {
		size += machineSize(&c.rows[i])
	}
	return out, size <= detailPageBytes && max(len(c.rows), len(c.classes)) <= session.MaxMapPage, nil
}

// fillReport gives a report all machines of the census. Those of one class share their Detail.
func (c *census) fillReport(r *report) {
	details := make([]*session.MapDetail, len(c.classes))
	for i, class := range c.classes {
		if r.detailed {
			details[i] = &session.MapDetail{
				Version: class.Version, Cloned: class.Cloned, Refusing: class.Refusing, Maintenance: class.Maintenance,
			}
		}
	}

	count, rows := len(c.names)+len(c.rows), c.rows
	r.machines, r.classes = make([]session.MapMachine, 0, count), make([]*session.MapClass, count)
	for i, name := range c.names {
		for ; len(rows) > 0 && rows[0].Name < name; rows = rows[1:] {
			r.machines = append(r.machines, rows[0])
		}
		class, detail := &c.classes[c.classOf[i]], details[c.classOf[i]]
		r.classes[len(r.machines)] = class
		r.machines = append(r.machines, session.MapMachine{
			Name: name, Alive: class.Alive, Ephemeral: class.Ephemeral, Detail: detail,
		})
	}
	r.machines = append(r.machines, rows...)
}
