// Package rules watches a machine by its own rules and those that operators signed, and makes an event
// when what one finds has changed. Without rules nothing of it runs.
//
// A rule is a condition over the machine's figures (package where, module metric), or a
// plugin (module check). Each has a state, which begins as ok; another one counts when it
// has been found for as long as the rule says. Events wait in a Spool until every
// overlord has them.
package rules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/config"
	"dominion/internal/event"
	"dominion/internal/modules/check"
	"dominion/internal/modules/metric"
	"dominion/internal/truncate"
	"dominion/internal/where"
	"dominion/module"
)

// Bounds, and what counts when a rule does not say.
const (
	MaxRules   = 64
	whenEvery  = 30 * time.Second
	checkEvery = time.Minute
	leastEvery = time.Second
	mostEvery  = 24 * time.Hour
)

// Rule is one rule as minion.yaml has it.
type Rule struct {
	// Name is what its events are called: letters, digits, dots, underscores and hyphens.
	Name config.Text `yaml:"name"`
	// When is a condition in CEL over the figures of metric.read, such as
	// disk["/"].percent > 90.
	When config.Text `yaml:"when"`
	// Level of the event while When holds: warning or critical. Empty: warning.
	Level config.Text `yaml:"level"`
	// Critical is a second condition: while it holds the event is critical, whatever When says.
	Critical config.Text `yaml:"critical"`
	// Check is a plugin and its arguments, in place of conditions; it says itself how bad
	// things are. Without a shell: what has blanks or quotes in it is written as a list.
	Check Command `yaml:"check"`
	// For is how long something has to be so before there is an event. Zero: once is enough.
	For config.Duration `yaml:"for"`
	// Every is the time between two looks, at least 1s. Zero: 30s, and 1m for a plugin.
	Every config.Duration `yaml:"every"`
	// Text is what the event says. Empty: the condition, or the plugin's own words.
	Text string `yaml:"text"`
}

// Command is a program and its arguments: a list, or words with blanks between them.
type Command struct {
	Words []string
	Line  int
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (c *Command) UnmarshalYAML(n *yaml.Node) error {
	c.Line = n.Line
	if n.Kind != yaml.ScalarNode {
		return n.Decode(&c.Words)
	}
	if strings.ContainsAny(n.Value, "\"'\\$`|&;<>") {
		return &config.Error{Line: n.Line, Key: "check", Err: errors.New("no shell reads it; write it as a list: [check_http, -H, localhost]")}
	}
	c.Words = strings.Fields(n.Value)
	return nil
}

// rule is one that was checked.
type rule struct {
	name           string
	when, critical *where.Condition // nil: none
	level          event.Level
	check          []string // nil: none
	hold, every    time.Duration
	text           string
}

// Set is a set of rules that were checked.
type Set struct{ rules []*rule }

// Len says how many there are.
func (s Set) Len() int { return len(s.rules) }

// Compile checks rules. What is wrong is a *config.Error that names line and key.
func Compile(list []Rule) (Set, error) {
	if len(list) == 0 {
		return Set{}, nil
	}
	if len(list) > MaxRules {
		return Set{}, fmt.Errorf("events: %d rules are more than %d", len(list), MaxRules)
	}
	table, err := module.NewTable([]module.Module{metric.Module})
	if err != nil {
		return Set{}, fmt.Errorf("make the language of conditions: %w", err)
	}
	read, _ := table.Lookup("metric.read")
	figures := where.NewFigures(read.Schema().Output)
	var out Set
	known := make(map[string]bool)
	for i := range list {
		r, err := list[i].compile(figures)
		if err == nil && known[r.name] {
			err = wrong(list[i].Name.Line, "name", fmt.Errorf("there are two rules %q", r.name))
		}
		if err != nil {
			return Set{}, err
		}
		known[r.name] = true
		out.rules = append(out.rules, r)
	}
	return out, nil
}

func wrong(line int, key string, err error) error {
	return &config.Error{Line: line, Key: key, Err: err}
}

func (r *Rule) compile(figures *where.Figures) (*rule, error) {
	out := &rule{name: r.Name.Value, level: event.Warning, hold: time.Duration(r.For), every: time.Duration(r.Every), text: truncate.Line(r.Text, event.MaxText)}
	if err := event.CheckName(out.name); err != nil {
		return nil, wrong(max(r.Name.Line, r.When.Line, r.Check.Line), "name", err)
	}
	conditions := r.When.Value != "" || r.Critical.Value != ""
	switch {
	case conditions == (len(r.Check.Words) > 0):
		return nil, wrong(r.Name.Line, "name", fmt.Errorf("rule %s wants either conditions, when or critical, or a check", out.name))
	case len(r.Check.Words) > 0 && !check.NameShape().MatchString(r.Check.Words[0]):
		return nil, wrong(r.Check.Line, "check", fmt.Errorf("%q is not the name of a plugin; its directory is checks_dir", r.Check.Words[0]))
	}
	out.check = r.Check.Words
	for _, c := range []struct {
		key  string
		text config.Text
		to   **where.Condition
	}{{"when", r.When, &out.when}, {"critical", r.Critical, &out.critical}} {
		if c.text.Value == "" {
			continue
		}
		var err error
		if *c.to, err = figures.Compile(c.text.Value); err != nil {
			return nil, wrong(c.text.Line, c.key, err)
		}
	}
	if r.Level.Value != "" {
		l, err := event.ParseLevel(r.Level.Value)
		if err != nil || l != event.Warning && l != event.Critical || r.When.Value == "" {
			return nil, wrong(r.Level.Line, "level", fmt.Errorf("%q: it is warning or critical, and for when alone", r.Level.Value))
		}
		out.level = l
	}
	if out.every == 0 {
		out.every = whenEvery
		if out.check != nil {
			out.every = checkEvery
		}
	}
	if out.every < leastEvery || out.every > mostEvery || out.hold > mostEvery {
		return nil, wrong(r.Name.Line, "every", fmt.Errorf("rule %s: every is %s to %s, for at most %s", out.name, leastEvery, mostEvery, mostEvery))
	}
	return out, nil
}

// With returns the set and those rules of another whose names it lacks, at most MaxRules in all.
func (s Set) With(more Set) Set {
	all := slices.Clone(s.rules)
	for _, r := range more.rules {
		if len(all) < MaxRules && !slices.ContainsFunc(all, func(x *rule) bool { return x.name == r.name }) {
			all = append(all, r)
		}
	}
	return Set{all}
}
