package cli

import (
	"crypto/rand"
	"encoding/binary"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/call"
	"dominion/client"
	"dominion/internal/machine/label"
	"dominion/internal/machine/where"
)

// TargetHelp is the paragraph for the help of a command that takes a target.
const TargetHelp = `TARGET is a name, a glob web*, a range web[01-20] or a @group. For more forms,
see: dominion help targets`

// RerunFlags adds the flags that widen a rerun.
func RerunFlags(fl *pflag.FlagSet, o *client.RerunOptions) {
	fl.BoolVar(&o.IncludeUnknown, "include-unknown", false, "also rerun on machines where the job may have run")
	fl.BoolVar(&o.Repeat, "repeat", false, "also rerun on machines where only the health check failed")
}

const MaxHosts = 16 << 20 // bytes of --hosts-from

// TargetFlags are the flags that narrow a command's TARGET.
type TargetFlags struct {
	Exclude   string
	limit     int
	where     string
	hostsFrom string
	rerun     string
	sample    string
	seed      uint64
	asOf      string

	widens client.RerunOptions

	AsOfTime  time.Time // Set fills it in.
	ShowsPast bool      // The command itself uses AsOfTime.
}

// Register adds the flags to cmd.
func (f *TargetFlags) Register(cmd *cobra.Command) {
	fl := cmd.Flags()
	ExcludeFlag(fl, &f.Exclude, "machines")
	fl.IntVar(&f.limit, "max-machines", 0, "fail if more than `N` machines match (default: no limit)")
	fl.StringVar(&f.where, "where", "", "only machines that meet `CONDITION`, such as 'facts.memory_gb >= 64'")
	fl.StringVar(&f.asOf, "as-of", "",
		"use the inventory as it was at `TIME`, such as monday, 7d or 2027-01-05; this affects pkg() in --where "+
			"(default: now)")
	fl.StringVar(&f.hostsFrom, "hosts-from", "", "only machines listed in `FILE`; - is standard input")
	fl.StringVar(&f.rerun, "rerun", "", "only machines that failed, were unreachable or were skipped in `JOB`")
	RerunFlags(fl, &f.widens)
	fl.StringVar(&f.sample, "sample", "", "only `N` random machines, or a share such as 10%")
	fl.Uint64Var(&f.seed, "seed", 0,
		"random seed `N` for --sample, to pick the same machines again (default: a new seed, which is printed)")
	RefuseRepeats(fl, "where", "hosts-from", "rerun", "sample")
}

// Set validates the flags and applies them to o.
func (f *TargetFlags) Set(cmd *cobra.Command, o *client.Options) error {
	given := cmd.Flags().Changed
	o.Exclude, o.Limit, o.Where, o.Rerun = f.Exclude, f.limit, f.where, f.rerun
	o.IncludeUnknown = f.widens.IncludeUnknown
	o.Repeat = f.widens.Repeat
	switch {
	case f.limit < 0 || f.limit == 0 && given("max-machines"):
		return Usagef("--max-machines %d: expected a positive number of machines", f.limit)
	case given("where") && strings.TrimSpace(f.where) == "":
		return Usagef(`--where: expected a condition, such as 'facts.os == "debian"'`)
	case given("rerun") && f.rerun == "":
		return Usagef("--rerun: expected a job id; list the jobs with: dominion job list")
	case o.IncludeUnknown && f.rerun == "":
		return Usagef("--include-unknown requires --rerun JOB")
	case o.Repeat && f.rerun == "":
		return Usagef("--repeat requires --rerun JOB")
	case given("seed") && f.sample == "":
		return Usagef("--seed %d requires --sample", f.seed)
	}
	if given("as-of") {
		if err := f.setAsOf(o); err != nil {
			return err
		}
	}
	if given("hosts-from") {
		names, err := readHosts(cmd, f.hostsFrom)
		if err != nil {
			return err
		}
		o.Narrow, o.Among = true, names
	}
	if given("sample") {
		s, err := client.ParseSample(f.sample)
		if err != nil {
			return Usagef("--%s", call.DetailOf(err))
		}
		if s.Seed = f.seed; !given("seed") {
			var b [4]byte
			rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
			s.Seed = uint64(binary.LittleEndian.Uint32(b[:]))
		}
		o.Sample = s
	}
	return nil
}

func (f *TargetFlags) setAsOf(o *client.Options) (err error) {
	now := time.Now()
	switch f.AsOfTime, err = parsePast("--as-of", f.asOf, now); {
	case err != nil:
		return err
	case f.AsOfTime.After(now) || f.AsOfTime.Unix() <= 0:
		return Usagef("--as-of %s: expected a time in the past, after 1970", f.asOf)
	case strings.Contains(f.where, "pkg"), strings.Contains(f.where, "source"):
		o.Where = where.AsOf(f.where, f.AsOfTime)
	case !f.ShowsPast:
		return Usagef(`--as-of requires a condition on a package, such as: --where 'pkg("openssl") < version("3.0.15")'`)
	}
	return nil
}

// Narrow reports whether a flag other than --exclude narrows the target.
func (f *TargetFlags) Narrow(cmd *cobra.Command) bool {
	for _, name := range []string{"max-machines", "where", "hosts-from", "rerun", "sample"} {
		if cmd.Flags().Changed(name) {
			return true
		}
	}
	return false
}

// readHosts reads the names of --hosts-from.
func readHosts(cmd *cobra.Command, file string) ([]string, error) {
	for _, other := range []string{"stdin", "args", "token-file"} {
		if o := cmd.Flags().Lookup(other); file == "-" && o != nil && o.Value.String() == "-" {
			return nil, Usagef("--hosts-from and --%s cannot both read standard input", other)
		}
	}
	for _, word := range cmd.Flags().Args() {
		if file == "-" && cmd.Name() == "call" && (strings.HasSuffix(word, "=@-") || strings.HasSuffix(word, "=@/dev/stdin")) {
			return nil, Usagef("--hosts-from and %s cannot both read standard input", word)
		}
	}
	b, err := ReadText(cmd.InOrStdin(), file, MaxHosts)
	if err != nil {
		return nil, Usagef("--hosts-from %s: %v", file, err)
	}
	known := cmd.Context().Value(appKey{}).(*App).dialKnownMachines(cmd.Context())
	names, skipped, err := label.ReadMachines(string(b), known.Has)
	if known.Err != nil {
		return nil, known.Err
	}
	if err != nil {
		return nil, Usagef("--hosts-from %s: %v", file, err)
	}
	for _, row := range skipped {
		cmd.PrintErrf("%s: --hosts-from: %s\n", cmd.CommandPath(), row)
	}
	if len(names) == 0 {
		return nil, ExitWith(ExitNoMatch, "--hosts-from "+file+": the list contains no machines")
	}
	return names, nil
}
