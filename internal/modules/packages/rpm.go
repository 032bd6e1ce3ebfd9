package packages

import (
	"context"
	"slices"
	"strings"

	"dominion/internal/sys/process"
	"dominion/internal/text/lazyregexp"
)

// rpmDatabase reads the installed packages for dnf and zypper, and on a machine that has neither.
type rpmDatabase struct {
	tools
	rpm string // rpm is the path of the program.
}

func (r rpmDatabase) name() string { return "rpm" }

// rpmFormat is the query format that parseRPM reads.
const rpmFormat = `%{NAME}\t%|EPOCH?{%{EPOCH}:}:{}|%{VERSION}-%{RELEASE}\t%{ARCH}\n`

func (r rpmDatabase) list(ctx context.Context) ([]Package, error) {
	args := append([]string{}, r.m.rpm...)
	out, err := r.output(ctx, r.rpm, append(args, "-qa", "--qf", rpmFormat)...)
	if err != nil {
		return nil, err
	}
	return parseRPM(out), nil
}

func (r rpmDatabase) listSources(ctx context.Context) ([]Package, error) {
	const format = `%{SOURCERPM}\t%|EPOCH?{%{EPOCH}:}:{}|\t%{ARCH}\n`
	out, err := r.output(ctx, r.rpm, slices.Concat(r.m.rpm, []string{"-qa", "--qf", format})...)
	return parseSourceRPMs(out), err
}

var sourceRPM = lazyregexp.New(`^(.+)-([^-]+-[^-]+)\.(?:no)?src\.rpm$`)

// parseSourceRPMs parses the output of listSources' rpm call. A source's file name lacks the epoch, so the source gets
// that of the package.
func parseSourceRPMs(out string) (all []Package) {
	for _, p := range parseRPM(out) {
		file, epoch := p.Name, p.Version
		if m := sourceRPM().FindStringSubmatch(file); m != nil {
			all = append(all, Package{Name: m[1], Version: epoch + m[2], Arch: p.Arch})
		}
	}
	return all
}

// parseRPM parses the output of list's rpm call: name, version and architecture. It skips signing keys,
// which rpm lists as packages without an architecture.
func parseRPM(out string) []Package {
	var all []Package
	for line := range strings.Lines(out) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(f) == 3 && f[0] != "" && f[2] != "(none)" {
			all = append(all, Package{Name: f[0], Version: f[1], Arch: f[2]})
		}
	}
	return all
}

func (r rpmDatabase) verify(ctx context.Context, p Package) (string, error) {
	query := []string{"--verify", "--nodeps", "--noscripts", p.Name + "." + p.Arch}
	return r.output(ctx, r.rpm, slices.Concat(r.m.rpm, query)...)
}

// holder looks at rpm's own lock, which it holds during a transaction.
func (r rpmDatabase) holder(ctx context.Context) holder {
	file, err := r.output(ctx, r.rpm, "--eval", "%{_rpmlock_path}")
	if err != nil {
		return holder{}
	}
	return lockHolder(r.m.root + strings.TrimSpace(file))
}

func (r rpmDatabase) findProvisions(ctx context.Context, names []string) ([]provision, error) {
	query := []string{"-q", "--whatprovides", "--qf", `[%{=NAME}\t%{=ARCH}\t%{PROVIDENAME}\n]`, "--"}
	out, err := r.output(ctx, r.rpm, slices.Concat(r.m.rpm, query, names)...)
	if _, hasExited := process.Status(err); hasExited { // The status counts the names that nothing provides.
		err = nil
	}
	return parseProvisions(out, names), err
}

// findVersioned understands NAME-VERSION and NAME-VERSION-RELEASE, each with or without .ARCH.
func (r rpmDatabase) findVersioned(have inventory, word string) inventory {
	return have.where(func(p Package) bool {
		full := p.Version[strings.IndexByte(p.Version, ':')+1:] // A name cannot have the epoch.
		version, _, _ := strings.Cut(full, "-")
		return means(word, p.Name+"-"+full, p.Arch) || means(word, p.Name+"-"+version, p.Arch)
	})
}
