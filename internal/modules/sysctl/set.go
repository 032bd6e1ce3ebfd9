package sysctl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/modules/lineend"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/place"
	"dominion/module"
)

// maxKept is the size limit of the file of persistent values, in bytes.
const maxKept = 1 << 20

type setIn struct {
	Name    string `json:"name" doc:"its name" required:"true" min:"1" max:"512"`
	Value   string `json:"value" doc:"the value" required:"true" max:"4095"`
	Persist bool   `json:"persist" doc:"also set it at each boot"`
	DryRun  bool   `json:"dry_run" doc:"only show what would change"`
}

// Set is the answer of set and forget.
type Set struct {
	Changed bool   `json:"changed" doc:"whether anything was changed, or would be"`
	Name    string `json:"name" doc:"the parameter"`
	Old     string `json:"old,omitempty" doc:"its previous value"`
	Value   string `json:"value,omitempty" doc:"its value now as the kernel reports it, or the value that it would get"`
	Diff    string `json:"diff,omitempty" doc:"the changes to the file of persistent values"`
	Warning string `json:"warning,omitempty" doc:"only in sysctl.set: a warning if the kernel rounded the value up"`
}

func (k kernel) set(ctx context.Context, _ *module.Env, in setIn) (Set, error) {
	if strings.ContainsAny(in.Value, "\x00\n\r") {
		return Set{}, call.Errorf(call.Invalid, "field value: expected a single line without NUL bytes")
	}
	file, shown, err := file(in.Name)
	if err != nil {
		return Set{}, err
	}

	// The lock of the file also covers the kernel's values, so that both end with those of the same call.
	unlock, err := place.Lock(ctx, k.kept, place.Follow)
	if err != nil {
		return Set{}, err
	}
	defer unlock()

	root, err := os.OpenRoot(k.proc)
	if err != nil {
		return Set{}, err
	}
	defer root.Close()
	old, err := read(root, file)
	if err != nil && !errors.Is(err, fs.ErrPermission) { // some parameters are write-only
		return Set{}, fault(shown, err)
	}
	out := Set{Name: shown, Old: old, Value: in.Value, Changed: err != nil || !hasValue(old, in.Value)}
	if in.Persist {
		if err := k.refuseOverride(file, in.Value); err != nil {
			return Set{}, err
		}
	}

	// Writing the same value can have effects: net.ipv6.conf.all passes it on to each interface. It can also be
	// refused, as in a container, which is no failure.
	if !in.DryRun {
		if err := write(root, file, in.Value); err != nil && out.Changed {
			return Set{}, fault(shown, err)
		}
	}
	if now, err := read(root, file); err == nil && !in.DryRun {
		out.Value, out.Changed = now, now != old
	}
	if in.Persist {
		var kept bool
		if kept, out.Diff, err = k.keep(ctx, file, &in.Value, in.DryRun); err != nil {
			return out, err
		}
		out.Changed = out.Changed || kept
	}

	if wasRoundedUp(out.Value, in.Value) {
		out.Warning = fmt.Sprintf("the kernel has rounded %s up to %s", shown, out.Value)
		return out, nil
	}
	// The value is kept all the same: a boot may find the huge pages that the kernel lacks now.
	if wasAltered(out.Value, in.Value) {
		return out, call.Errorf(call.Failed, "the kernel set %s to %q instead of the requested value", shown, out.Value)
	}
	return out, nil
}

// write sets a value with a single write, as the kernel requires.
func write(root *os.Root, file, value string) error {
	f, err := root.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value + "\n")
	if e := f.Close(); err == nil {
		err = e
	}
	return err
}

type forgetIn struct {
	Name   string `json:"name" doc:"its name" required:"true" min:"1" max:"512"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

func (k kernel) forget(ctx context.Context, _ *module.Env, in forgetIn) (Set, error) {
	file, shown, err := file(in.Name)
	if err != nil {
		return Set{}, err
	}
	unlock, err := place.Lock(ctx, k.kept, place.Follow)
	if err != nil {
		return Set{}, err
	}
	defer unlock()

	out := Set{Name: shown}
	out.Changed, out.Diff, err = k.keep(ctx, file, nil, in.DryRun)
	return out, err
}

// keep stores a parameter in the file of persistent values, or removes it if value is nil. It creates a
// missing file, but not its directory.
func (k kernel) keep(ctx context.Context, name string, value *string, dry bool) (changed bool, diff string, err error) {
	old, err := place.ReadFile(k.kept, maxKept)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, "", err
	}
	content := edit(old, name, value)
	if bytes.Equal(old, content) {
		return false, "", nil
	}
	if !textdiff.IsPrivate(ctx) {
		closedfile.NoteShown(ctx, k.kept)
		diff, _ = textdiff.Unified(k.kept, old, content)
	}
	if dry {
		return true, diff, nil
	}
	if err := place.WriteFile(k.kept, content, place.As{}); err != nil {
		return false, "", fmt.Errorf("save the persistent value of %s: %w", show(name), err)
	}
	return true, diff, nil
}

const head = "# Values that were set with dominion's sysctl.set and shall last.\n"

// edit returns old with a single line for the parameter, which it appends if there is none. A nil value
// removes the parameter. A line that already has the value stays as it is.
func edit(old []byte, name string, value *string) []byte {
	var out []byte
	if len(old) == 0 && value != nil {
		out = append(out, head...)
	}
	missing := value != nil
	for l := range bytes.Lines(old) {
		key, is, isValue := strings.Cut(string(l), "=")
		key = strings.TrimPrefix(strings.TrimSpace(key), "-") // a leading "-" means: ignore errors
		switch f, _, err := file(key); {
		case !isValue || err != nil || f != name:
			out = append(out, l...)
		case missing && slices.Equal(strings.Fields(is), strings.Fields(*value)):
			out, missing = append(out, l...), false
		case missing:
			out, missing = append(out, show(name)+" = "+*value+lineend.Of(old)...), false
		}
	}
	if missing {
		return lineend.Append(out, show(name)+" = "+*value)
	}
	return out
}
