package mount

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/modules/lineend"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/mountinfo"
	"dominion/internal/sys/place"
	"dominion/module"
)

// maxFstab is the size limit of the file, in bytes.
const maxFstab = 1 << 20

// Entry is one line of fstab(5).
type Entry struct {
	Source  string `json:"source" doc:"the source: a device, UUID=…, server:/directory" required:"true" min:"1" max:"4095"`
	Path    string `json:"path" doc:"the mount point, or none for swap space" required:"true" min:"1" max:"4095"`
	Type    string `json:"type" doc:"type of the file system" required:"true" min:"1" max:"64"`
	Options string `json:"options" doc:"options, separated by commas" secret:"true" default:"defaults" min:"1" max:"4000"`
	Dump    int    `json:"dump" doc:"for dump(8)" min:"0" max:"9"`
	Pass    int    `json:"pass" doc:"order of the check at boot: 1 first, 2 afterwards, 0 never" min:"0" max:"9"`
}

// Fstab is the answer of fstab.
type Fstab struct {
	Entries []Listed `json:"entries" doc:"the entries, in their order"`
	More    bool     `json:"more,omitempty" doc:"true if the list is incomplete, because the result would have been too large"`
}

// Listed is an entry of fstab.
type Listed struct {
	Source  string `json:"source" doc:"the source: a device, UUID=…, server:/directory" required:"true" min:"1" max:"4095"`
	Path    string `json:"path" doc:"the mount point, or none for swap space" required:"true" min:"1" max:"4095"`
	Type    string `json:"type" doc:"type of the file system" required:"true" min:"1" max:"64"`
	Options string `json:"options" doc:"options, separated by commas, with *** for passwords" default:"defaults" min:"1" max:"4000"`
	Dump    int    `json:"dump" doc:"for dump(8)" min:"0" max:"9"`
	Pass    int    `json:"pass" doc:"order of the check at boot: 1 first, 2 afterwards, 0 never" min:"0" max:"9"`
	Line    int    `json:"line" doc:"its line"`
	Mounted bool   `json:"mounted" doc:"whether something is mounted there"`
}

type none struct{}

// parseEntry parses a line. ok is false if the line has no entry.
func parseEntry(line string) (e Entry, ok bool) {
	f := strings.FieldsFunc(strings.TrimRight(line, "\r\n"), func(r rune) bool { return r == ' ' || r == '\t' || r == '\n' })
	if len(f) < 3 || strings.HasPrefix(f[0], "#") {
		return Entry{}, false
	}
	field := func(i int) string {
		if i < len(f) {
			return mountinfo.Unescape(f[i])
		}
		return ""
	}
	e = Entry{Source: field(0), Path: field(1), Type: field(2), Options: field(3)}
	e.Dump, _ = strconv.Atoi(field(4)) // other readers of fstab also take a non-number as 0
	e.Pass, _ = strconv.Atoi(field(5))
	return e, true
}

// line formats an entry, without a line end.
func (e Entry) line() string {
	f := []string{e.Source, clean(e.Path), e.Type, e.Options}
	for i := range f {
		f[i] = mountinfo.Escape(f[i])
	}
	return fmt.Sprintf("%s\t%d\t%d", strings.Join(f, "\t"), e.Dump, e.Pass)
}

// swap reports whether the entry has no directory. swapon ignores the second field of swap space.
func (e Entry) swap() bool { return e.Type == "swap" || e.Path == "none" || e.Path == "swap" }

// same reports whether the entry is for the wanted directory, or swap space.
func (e Entry) same(want Entry, mounted mountinfo.Points) bool {
	if e.swap() && want.swap() {
		return sameSource(e.Source, want.Source) || want.Source == "" && want.Path == "swap" && e.Path == "swap"
	}
	if e.swap() != want.swap() && want.Type != "" {
		return false
	}
	return mounted.Resolve(e.Path) == mounted.Resolve(want.Path)
}

// equivalent reports whether two entries for one directory are equivalent.
func (e Entry) equivalent(want Entry) bool {
	return clean(e.Source) == clean(want.Source) && e.Type == want.Type && cmp.Or(e.Options, "defaults") == want.Options &&
		e.Dump == want.Dump && e.Pass == want.Pass
}

func (s machine) read() ([]byte, error) {
	b, err := place.ReadFile(s.fstab, maxFstab)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

func (s machine) list(_ context.Context, _ *module.Env, _ none) (Fstab, error) {
	b, err := s.read()
	if err != nil {
		return Fstab{}, err
	}
	there, err := mountinfo.ReadPoints()
	if err != nil {
		return Fstab{}, err
	}
	out := Fstab{Entries: []Listed{}}
	n, size := 0, 0
	for line := range bytes.Lines(b) {
		n++
		e, ok := parseEntry(string(line))
		if !ok {
			continue
		}
		if size += 200 + 6*len(line); size > maxAnswer {
			out.More = true
			break
		}
		_, mounted := there[there.Resolve(e.Path)]
		out.Entries = append(out.Entries, Listed{
			text(e.Source), text(e.Path), text(e.Type), text(masked(e.Options)), e.Dump, e.Pass, n, mounted,
		})
	}
	return out, nil
}

// complete fills in the omitted fields from the directory's entry in fstab.
func (s machine) complete(in *mountIn) error {
	b, err := s.read()
	if err != nil {
		return err
	}
	mounted, err := mountinfo.ReadPoints()
	if err != nil {
		return err
	}
	for line := range bytes.Lines(b) {
		if e, ok := parseEntry(string(line)); ok && e.same(Entry{Path: in.Path}, mounted) {
			in.Source = e.Source
			in.Type = cmp.Or(in.Type, e.Type)
			if parseOptions(in.Options).flags&unix.MS_REMOUNT != 0 { // a remount must not drop nosuid and the like
				in.Options = e.Options + "," + in.Options
			}
			in.Options = cmp.Or(in.Options, e.Options)
			return nil
		}
	}
	return call.Errorf(call.Invalid, "no entry for %s found in %s; specify a source", in.Path, s.fstab)
}

type addIn struct {
	Entry
	DryRun bool `json:"dry_run" doc:"only show what would change"`
}

// Edited is the answer of fstab_add and fstab_remove.
type Edited struct {
	Changed bool   `json:"changed" doc:"whether the file was changed, or would be"`
	Diff    string `json:"diff,omitempty" doc:"the changes to fstab, with *** for passwords"`

	DaemonReload bool `json:"daemon_reload,omitempty" doc:"whether systemd has reloaded the new fstab"`
}

func (s machine) add(ctx context.Context, env *module.Env, in addIn) (Edited, error) {
	for _, f := range []string{in.Source, in.Path, in.Type, in.Options} {
		if strings.ContainsAny(f, "\x00\n\r") {
			return Edited{}, call.Errorf(call.Invalid, "%.60q contains a NUL byte or a line break", masked(f))
		}
	}
	if err := normalise(&in.Source, &in.Type, &in.Options); err != nil {
		return Edited{}, err
	}
	if in.Source == "" || in.Type == "" {
		return Edited{}, call.Errorf(call.Invalid, "the source and the type must not be blank")
	}
	in.Options = cmp.Or(in.Options, "defaults")
	if !in.swap() && !strings.HasPrefix(in.Path, "/") {
		return Edited{}, call.Errorf(call.Invalid, "field path: got %.100q; expected an absolute path, or none for "+
			"swap space", in.Path)
	}
	if s.provesEntries {
		old, err := s.read()
		if err == nil {
			err = proveEntry(ctx, env, in, old)
		}
		if err != nil {
			return Edited{}, err
		}
	}
	return s.edit(ctx, in.Entry, in.Entry.line(), in.DryRun)
}

type removeIn struct {
	Path   string `json:"path" doc:"the mount point of the entry; for swap space, use none, and also specify source" required:"true" min:"1" max:"4095"`
	Source string `json:"source" doc:"the entry's source; needed only for swap space" max:"4095"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

func (s machine) remove(ctx context.Context, _ *module.Env, in removeIn) (Edited, error) {
	if err := normalise(&in.Source, new(string), new(string)); err != nil {
		return Edited{}, err
	}
	if in.Path == "none" && in.Source == "" {
		return Edited{}, call.Errorf(call.Invalid, "specify the source of the swap space; mount.fstab lists the "+
			"entries")
	}
	return s.edit(ctx, Entry{Source: in.Source, Path: in.Path}, "", in.DryRun)
}

// edit replaces the entry for e's directory with line. An empty line removes the entry.
func (s machine) edit(ctx context.Context, e Entry, line string, dry bool) (Edited, error) {
	unlock, err := place.Lock(ctx, s.fstab, place.Follow)
	if err != nil {
		return Edited{}, err
	}
	defer unlock()

	old, err := s.read()
	if err != nil {
		return Edited{}, err
	}
	mounted, err := mountinfo.ReadPoints()
	if err != nil {
		return Edited{}, err
	}
	content, err := replace(old, e, line, mounted)
	if err != nil {
		return Edited{}, call.Errorf(call.Conflict, "%s: %v", s.fstab, err)
	}
	out := Edited{Changed: !bytes.Equal(old, content)}
	if !out.Changed {
		return out, nil
	}
	point := mounted.Resolve(e.Path)
	if _, isMounted := mounted[point]; line == "" && isMounted && slices.Contains(vitalPoints, point) {
		return Edited{}, call.Errorf(call.Failed, "the machine needs %s to start; to change its entry, use "+
			"mount.fstab_add", point)
	}
	if !textdiff.IsPrivate(ctx) {
		closedfile.NoteShown(ctx, s.fstab)
		diff, _ := textdiff.Unified(s.fstab, old, content)
		out.Diff = masked(diff)
	}
	if dry {
		return out, nil
	}
	if err := place.WriteFile(s.fstab, content, place.As{}); err != nil {
		return Edited{}, err
	}
	if s.daemonReload != nil {
		if out.DaemonReload, err = s.daemonReload(ctx); err != nil {
			return out, fmt.Errorf("%s was changed, but systemd did not reload it: %w", s.fstab, err)
		}
	}
	return out, nil
}

var errTwice = errors.New("the same mount point has several entries, so it is unclear which one to change; " +
	"first remove them with mount.fstab_remove")

// replace returns old with e's entry replaced by line, or with line appended if there is no such entry. An
// empty line removes all such entries. An equivalent entry stays as it is.
func replace(old []byte, e Entry, line string, mounted mountinfo.Points) ([]byte, error) {
	lines := slices.Collect(bytes.Lines(old))
	var found []int
	for i, l := range lines {
		if is, ok := parseEntry(string(l)); ok && is.same(e, mounted) {
			found = append(found, i)
		}
	}

	switch {
	case line == "":
		for _, i := range found {
			lines[i] = nil
		}
	case len(found) > 1:
		return nil, errTwice
	case len(found) == 0:
		return lineend.Append(slices.Clone(old), line), nil
	default:
		if is, _ := parseEntry(string(lines[found[0]])); !is.equivalent(e) {
			lines[found[0]] = []byte(line + lineend.Of(old))
		}
	}
	return slices.Concat(lines...), nil
}
