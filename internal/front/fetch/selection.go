package fetch

import (
	"fmt"
	"strings"

	"dominion/blob"
	"dominion/internal/modules/copy"
)

// Select limits the fetch to the paths below Path that match a pattern, unless that is empty, and leaves out those that
// are excluded. The receiver accepts no others.
func (f *Writer) Select(match string, exclude []string) (err error) {
	f.match, f.exclude = match, exclude
	f.selection, err = copy.NewSelection(f.Path, match, exclude)
	return err
}

// describeSelection returns "" for a fetch of all files. A fetch resumes only one with the same text, since it skips
// the earlier files.
func (f *Writer) describeSelection() string {
	if f.match == "" && len(f.exclude) == 0 {
		return ""
	}
	return "\x00" + f.match + "\x00" + strings.Join(f.exclude, "\x00")
}

// HasExpanded reports whether a machine has sent a path that only the wildcards name.
func (f *Writer) HasExpanded() bool {
	for _, r := range f.machines {
		if r.hasExpanded {
			return true
		}
	}
	return false
}

// admit checks the path of a frame.
func (r *receiver) admit(frame *copy.Frame) error {
	if !r.selection.Admits(frame.Path, frame.Type == blob.Dir) {
		return fmt.Errorf("the machine sent %.200q, which was not requested", frame.Path)
	}
	if r.screen != nil {
		if r.refusal = r.screen(r.name(frame.Path)); r.refusal != nil {
			return r.refusal
		}
	}

	r.hasExpanded = r.hasExpanded || !r.selection.IsLiteral(frame.Path)
	if r.local != nil {
		delete(r.local.stamps, frame.Path)
	}
	return nil
}
