// Package rules watches a machine by its own rules and by those that operators signed. It raises an event
// when a rule's state changes. Without rules it runs nothing.
//
// A rule is a condition over the machine's figures (package where, module metric), or a plugin (module
// check). Its state starts as ok, and changes when another has lasted as long as the rule requires. Events
// wait in a Spool until every overlord has them.
package rules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"dominion/internal/machine/event"
	"dominion/internal/machine/inventory"
	"dominion/internal/machine/where"
	"dominion/internal/modules/check"
	"dominion/internal/modules/metric"
	"dominion/internal/text/config"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// Limits and defaults of rules.
const (
	MaxRules   = 64
	whenEvery  = 30 * time.Second
	checkEvery = time.Minute
	leastEvery = time.Second
	mostEvery  = 24 * time.Hour
)

// Rule is one rule of minion.yaml.
type Rule struct {
	// Name of the event: letters, digits, dots, underscores and hyphens.
	// Required. Example: `disk-full`.
	Name config.Text `yaml:"name"`
	// Condition that raises the event while it is true. It is written in CEL, and can use the metrics of `metric.read`.
	// Default: none. Example: `disk["/"].percent > 90`.
	When config.Text `yaml:"when"`
	// Level of the event that `when` or `outside` raises: warning or critical.
	// Default: `warning`. Example: `critical`.
	Level config.Text `yaml:"level"`
	// A second condition, written like `when`. While it is true, the event has the level critical.
	// Default: none. Example: `disk["/"].percent > 97`.
	Critical config.Text `yaml:"critical"`
	// Nagios plugin in `checks_dir`, and its arguments. The plugin's exit status sets the level of the event. The
	// plugin runs without a shell.
	// Default: none. Example: `[check_http, -H, localhost]`.
	Check Command `yaml:"check"`
	// Sections of the inventory to watch for drift. If one of them changes, and the change cannot be attributed to an
	// order, the event is open for an hour.
	// Default: none. Example: `[packages, users, keys]`.
	Outside []string `yaml:"outside"`
	// How long a new state must last before the rule raises an event, up to 24h.
	// Default: `0`. Example: `10m`.
	For config.Duration `yaml:"for"`
	// Time between two checks, from 1s to 24h.
	// Default: 30s, or 1m for a plugin. Example: `5m`.
	Every config.Duration `yaml:"every"`
	// Message of the event.
	// Default: the condition, or the plugin's output. Example: `Call the storage team`.
	Text string `yaml:"text"`
}

// Command is a program and its arguments: a list, or words separated by spaces.
type Command struct {
	Words []string
	Line  int
}

// IsCommand makes package config refuse a command that spans lines by accident.
func (*Command) IsCommand() {}

// UnmarshalYAML implements yaml.Unmarshaler.
func (c *Command) UnmarshalYAML(n *yaml.Node) error {
	c.Line = n.Line
	if n.Kind != yaml.ScalarNode {
		return n.Decode(&c.Words)
	}
	if strings.ContainsAny(n.Value, "\"'\\$`|&;<>") {
		return errors.New("shell syntax is not supported here; use a list, such as [check_http, -H, localhost]")
	}
	c.Words = strings.Fields(n.Value)
	return nil
}

// rule is a compiled Rule.
type rule struct {
	name           string
	when, critical *where.Condition // nil: none
	level          event.Level
	check          []string // nil: none
	outside        []string // nil: none
	hold, every    time.Duration
	text           string
}

// Set is a set of compiled rules.
type Set struct{ rules []*rule }

// Len returns the number of rules.
func (s Set) Len() int { return len(s.rules) }

// Compile checks rules. An error in a rule is a *config.Error that names line and key.
func Compile(list []Rule) (Set, error) {
	if len(list) == 0 {
		return Set{}, nil
	}
	if len(list) > MaxRules {
		return Set{}, fmt.Errorf("events: too many rules: %d (the limit is %d)", len(list), MaxRules)
	}
	table, err := module.NewTable([]module.Module{metric.Module})
	if err != nil {
		return Set{}, fmt.Errorf("set up the condition evaluator: %w", err)
	}
	read, _ := table.Lookup("metric.read")
	figures := where.NewFigures(read.Schema().Output)
	var out Set
	known := make(map[string]bool)
	for i := range list {
		r, err := list[i].compile(figures)
		if err == nil && known[r.name] {
			err = wrong(list[i].Name.Line, "name", fmt.Errorf("duplicate rule name %q", r.name))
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
	switch err := inventory.CheckSections(r.Outside...); {
	case err != nil:
		return nil, wrong(r.Name.Line, "outside", err)
	case len(r.Outside) > 0 && (conditions || len(r.Check.Words) > 0 || r.For != 0):
		return nil, wrong(r.Name.Line, "outside", fmt.Errorf("rule %s cannot combine outside with when, critical, "+
			"check or for", out.name))
	case len(r.Outside) > 0:
		out.outside = r.Outside
	case conditions == (len(r.Check.Words) > 0):
		return nil, wrong(r.Name.Line, "name", fmt.Errorf("rule %s requires either a condition (when or critical) "+
			"or a check, but not both", out.name))
	case len(r.Check.Words) > 0 && !check.NameShape().MatchString(r.Check.Words[0]):
		return nil, wrong(r.Check.Line, "check", fmt.Errorf("%q is not a valid plugin name; use the name of a file "+
			"in checks_dir", r.Check.Words[0]))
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
		if err != nil || l != event.Warning && l != event.Critical || r.When.Value == "" && out.outside == nil {
			return nil, wrong(r.Level.Line, "level", fmt.Errorf("%q is not allowed here; the level must be warning "+
				"or critical, and applies only to rules with when or outside", r.Level.Value))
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
		return nil, wrong(r.Name.Line, "every", fmt.Errorf("rule %s: \"every\" must be between %s and %s, and "+
			"\"for\" must be at most %s", out.name, leastEvery, mostEvery, mostEvery))
	}
	return out, nil
}

// With returns s plus the rules of more whose names s lacks, at most MaxRules in all.
func (s Set) With(more Set) Set {
	all := slices.Clone(s.rules)
	for _, r := range more.rules {
		if len(all) < MaxRules && !slices.ContainsFunc(all, func(x *rule) bool { return x.name == r.name }) {
			all = append(all, r)
		}
	}
	return Set{all}
}
