package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// singleValue refuses a second, different value. pflag keeps only the last one, and a silently dropped
// filter would select the wrong machines.
type singleValue struct {
	pflag.Value
	given bool
}

func (v *singleValue) Set(value string) error {
	if v.given && value != v.String() {
		return fmt.Errorf("the flag accepts only one value, and is already set to %q", v.String())
	}
	v.given = true
	return v.Value.Set(value)
}

// RefuseRepeats makes each of the named string flags take one value.
func RefuseRepeats(fl *pflag.FlagSet, names ...string) {
	for _, name := range names {
		f := fl.Lookup(name)
		f.Value = &singleValue{Value: f.Value}
	}
}

// targetUnion is a repeatable flag whose values are joined into one target.
type targetUnion string

func (u *targetUnion) String() string { return string(*u) }
func (*targetUnion) Type() string     { return "string" }

func (u *targetUnion) Set(value string) error {
	switch {
	case *u == "" || value == "":
		*u += targetUnion(value)
	case strings.ContainsAny(value, "!&"): // they would apply to the earlier values too
		return errors.New("a repeated flag cannot contain ! or &; use a single target instead, such as 'web*,db*!db1'")
	default:
		*u += "," + targetUnion(value)
	}
	return nil
}

// ExcludeFlag adds -x, --exclude. things is "machines" or "nodes".
func ExcludeFlag(fl *pflag.FlagSet, to *string, things string) {
	fl.VarP((*targetUnion)(to), "exclude", "x", "exclude the "+things+" of `TARGET`; may be repeated")
}
