package service

import (
	"context"
	"slices"
	"strings"
)

// These are the relations by which systemd passes a job on to other units (systemd.unit(5)).
var (
	dependents   = []string{"RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf"}
	requirements = []string{"Requires", "BindsTo"}
	dependencies = slices.Concat(requirements, []string{"Wants", "Upholds"})
	propagation  = map[goal][]string{
		tried:     dependencies,
		up:        dependencies,
		reloaded:  {"PropagatesReloadTo"},
		restarted: slices.Concat(dependents, dependencies),
		down:      slices.Concat(dependents, []string{"PropagatesStopTo"}),
	}
)

// A member is a unit in a scope.
type member struct {
	*unit
	course
	// needsJob reports whether the module must queue the unit's job. systemd queues those of the other members.
	needsJob bool
}

// A scope lists the units that an action reaches. The first one is the named unit.
type scope struct{ members []*member }

func (s *scope) find(name string) *member {
	for _, m := range s.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

// addJob adds a unit that gets a job of its own.
func (s *scope) addJob(ctx context.Context, u *unit, g goal) error {
	err := s.add(ctx, u, g)
	if err == nil {
		s.find(u.name).needsJob = true
	}
	return err
}

// add adds a unit, and all units that its job reaches.
func (s *scope) add(ctx context.Context, u *unit, g goal) error {
	m := s.find(u.name)
	if m == nil {
		before, err := u.observe(ctx)
		if err != nil {
			return err
		}
		m = &member{unit: u, course: course{isNamed: len(s.members) == 0, before: before, now: before}}
		s.members = append(s.members, m)
	}
	if m.goal >= g {
		return nil
	}
	m.goal = g
	if m.isPassedOver() {
		return nil
	}

	for _, relation := range propagation[g] {
		others, err := u.listRelated(ctx, relation)
		if err != nil {
			return err
		}
		for _, other := range others {
			inherited := m.passGoal(relation, other)
			if inherited == untouched || other.runsAgent(ctx) { // The agent's job waits for this call.
				continue
			}
			if err := s.add(ctx, other, inherited); err != nil {
				return err
			}
		}
	}
	return s.addHolder(ctx, m)
}

// passGoal returns the goal of a related unit.
func (m *member) passGoal(relation string, other *unit) goal {
	isPart := m.hasRelation("ConsistsOf", other.name)
	switch {
	case m.goal == down:
		return down
	case !slices.Contains(dependencies, relation): // A restart or reload passes only to units that run.
		canFollow := m.goal == restarted || get[bool](other.props, "CanReload")
		if other.runs() && canFollow {
			return m.goal
		}
		return untouched
	case other.text("LoadState") != "loaded":
		return untouched
	case m.goal != tried && (isPart || slices.Contains(requirements, relation)):
		return up
	}
	return tried
}

// addHolder adds the running service of a socket that is to stop, because that service keeps the port open.
func (s *scope) addHolder(ctx context.Context, m *member) error {
	if m.goal != down || !m.isListening(ctx) {
		return nil
	}

	services, err := m.listRelated(ctx, "Triggers")
	for _, service := range services {
		if service.runs() || service.text("ActiveState") == "activating" {
			return s.addJob(ctx, service, down)
		}
	}
	return err
}

func (u *unit) hasRelation(relation, name string) bool {
	return slices.Contains(get[[]string](u.props, relation), name)
}

func (u *unit) isA(kind string) bool { return strings.HasSuffix(u.name, "."+kind) }
