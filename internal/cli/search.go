package cli

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
)

// SearchFlags choose jobs or audit records.
type SearchFlags struct {
	Machines                             []string
	method, Operator, Since, Until, grep string
}

// Register adds the flags to cmd.
func (f *SearchFlags) Register(a *App, cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.StringArrayVar(&f.Machines, "machine", nil, "only entries about machines of `TARGET`, such as web7 or 'web*'; may be repeated")
	fl.StringVar(&f.method, "method", "", "only this `METHOD` or module, or a glob such as 'service.re*'")
	fl.StringVar(&f.Since, "since", "", "only entries since `TIME`: 2h, 7d, 04:00, 2027-01-05 (default: any time)")
	fl.StringVar(&f.Until, "until", "",
		"only entries before `TIME`; a time without a date means today, or the first such time after --since")
	fl.StringVar(&f.grep, "grep", "", "only entries whose command or comment matches `REGEXP`, ignoring case")
	RefuseRepeats(fl, "method", "grep")
	if err := cmd.RegisterFlagCompletionFunc("machine", a.CompleteTarget); err != nil {
		panic(err) // a bug: the flag does not exist
	}
}

// Search returns nil if no flag is set.
func (f *SearchFlags) Search() (*apipb.Search, error) {
	if slices.ContainsFunc(f.Machines, func(m string) bool { return strings.TrimSpace(m) == "" }) {
		return nil, Usagef("the machine name is empty")
	}
	var machines targetUnion
	for _, m := range f.Machines {
		if err := machines.Set(m); err != nil {
			return nil, Usagef("%v", err)
		}
	}
	if len(f.Machines) == 0 && f.method+f.Operator+f.Since+f.Until+f.grep == "" {
		return nil, nil
	}
	s := &apipb.Search{Machine: machines.String(), Method: f.method, Operator: f.Operator, Text: f.grep}
	var since time.Time
	now := time.Now()
	if f.Since != "" {
		var err error
		if since, err = ParseSince(f.Since, now); err != nil {
			return nil, err
		}
		s.SinceMs = since.UnixMilli()
	}
	if f.Until != "" {
		until, err := ParseUntil(f.Until, since, now)
		if err != nil {
			return nil, err
		}
		s.UntilMs = cmp.Or(until.UnixMilli(), -1) // The value 0 would mean no limit.
	}
	return s, nil
}
