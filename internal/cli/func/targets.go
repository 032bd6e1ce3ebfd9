package funccmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// trimTarget drops the empty parts between semicolons, as Func does. A list that a script joins often ends
// with one.
func trimTarget(target string) string {
	parts := slices.DeleteFunc(strings.Split(target, ";"), func(part string) bool { return strings.TrimSpace(part) == "" })
	return strings.Join(parts, ";")
}

// joinTargets returns the union of targets. It refuses an empty one, which an unset variable leaves behind.
func joinTargets(targets []string) (string, error) {
	if len(targets) == 0 || slices.ContainsFunc(targets, func(t string) bool { return trimTarget(t) == "" }) {
		return "", errors.New(`the target is empty; use "*" for all machines`)
	}
	return trimTarget(strings.Join(targets, ";")), nil
}

// exclusions is a repeatable flag of targets to leave out. An empty value leaves out nobody.
type exclusions []string

func (e *exclusions) String() string { return strings.Join(*e, ";") }
func (*exclusions) Type() string     { return "string" }

func (e *exclusions) Set(value string) error {
	value = trimTarget(value)
	switch {
	case value == "" || slices.Contains(*e, value): // func parses its first options twice
	case len(*e) > 0 && strings.ContainsAny(value, "!&"): // they would apply to the earlier values too
		return errors.New("a value with ! or & cannot follow another value; use a single target, such as " +
			"'web*;db*!db1'")
	default:
		*e = append(*e, value)
	}
	return nil
}

var errEmptySelector = errors.New("the value is empty; specify a value, or omit the option")

// selector is a flag that narrows the machines. It refuses an empty value and a second one, since each
// would widen the choice in silence.
type selector struct {
	pflag.Value
	given bool
}

func (s *selector) Set(value string) error {
	switch {
	case strings.TrimSpace(value) == "":
		return errEmptySelector
	case s.given && value != s.String():
		return fmt.Errorf("the flag accepts only one value and is already set to %q", s.String())
	}
	s.given = true
	return s.Value.Set(value)
}

// markSelectors makes selectors of the named string flags.
func markSelectors(fl *pflag.FlagSet, names ...string) {
	for _, name := range names {
		f := fl.Lookup(name)
		f.Value = &selector{Value: f.Value}
	}
}
