package fetch

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/client"
	"dominion/internal/modules/copy"
	"dominion/internal/text/phrase"
	"dominion/internal/work/callargs"
)

// Writer writes the files of one fetch to disk, each machine's into its own directory.
type Writer struct {
	dir      string // local
	Path     string // on the machines
	As       string // below the directory of each machine
	machines map[string]*receiver
	bytes    int64 // received so far
	files    int
	waiting  int // So many descriptors are open for files that wait for their sync.

	// Screen sees the path of each file and directory before it is written. Its error ends the fetch. It may be nil.
	Screen func(name string) error

	match     string
	exclude   []string
	selection copy.Selection
	local     map[string]*localCopy // local has the results of ReadLocalCopies, by machine.
}

// NewWriter returns a writer that stores files under the path that they have on the machine.
func NewWriter(dir, path string) *Writer {
	return &Writer{dir: dir, Path: path, As: path, machines: make(map[string]*receiver)}
}

// maxResume limits the resume positions in an order's arguments, in bytes.
const maxResume = 256 << 10

// maxResumeKeys is the limit of the field resume.
const maxResumeKeys = 10_000

// Arguments returns the arguments of copy.get, with a resume position for each interrupted machine.
func (f *Writer) Arguments() ([]byte, error) {
	in := copy.GetIn{Match: f.match, Exclude: f.exclude, Resume: make(map[string]string)}
	in.Path, in.Escaped = blob.EscapeName(f.Path)
	if err := createLocalDir(f.dir); err != nil {
		return nil, err
	}
	list, err := os.ReadDir(f.dir)
	if err != nil {
		return nil, err
	}
	length := 0
	for _, e := range list {
		name, err := call.ParseName(e.Name())
		if err != nil || name != e.Name() || !e.IsDir() {
			continue
		}
		text, ok := resumeOf(filepath.Join(f.dir, name), f.As, f.describeSelection())
		if !ok {
			continue
		}
		if length += 2*len(name) + len(text) + haveText; length > maxResume {
			break
		}
		in.Resume[name] = text
		if f.local != nil { // Without this the machine would skip earlier files, even if they have changed.
			in.Resume[copy.HaveKey(name)] = copy.Have{Large: 1, Run: 1}.String()
		}
	}
	for name, c := range f.local {
		if len(in.Resume) < maxResumeKeys {
			in.Resume[copy.HaveKey(name)] = c.have
		}
	}
	b, err := callargs.Encode(in)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Take writes a machine's output to disk. Errors are kept for the end, so the other machines go on.
// Only that of Screen is returned.
func (f *Writer) Take(o *client.Output) error {
	if o.Stream != "stdout" {
		return nil
	}
	f.bytes += int64(len(o.Data))
	r := f.receiverOf(o.Machine)
	if o.Dropped > 0 {
		r.fail(fmt.Errorf("%d bytes were lost in transit", o.Dropped))
	}
	files, waiting := r.files, r.countWaiting()
	r.take(o.Data)
	f.files += r.files - files
	if f.waiting += r.countWaiting() - waiting; f.waiting >= maxWaiting() {
		for _, r := range f.machines {
			r.commitReady()
		}
		f.waiting = 0
	}
	return r.refusal
}

// Answered notes the machines that claim to have sent everything. If the connection to the overlord broke
// early, nothing may have arrived from them, and that has to be reported.
func (f *Writer) Answered(names []string) {
	for _, name := range names {
		f.receiverOf(name)
	}
}

// receiverOf creates a machine's receiver if necessary. Its result may arrive before its output.
func (f *Writer) receiverOf(machine string) *receiver {
	r := f.machines[machine]
	if r == nil {
		r = newReceiver(f.dir, machine, f.As)
		r.selection, r.variant, r.local, r.screen = f.selection, f.describeSelection(), f.local[machine], f.Screen
		f.machines[machine] = r
	}
	return r
}

// Close closes the open files, and removes partial ones that cannot be resumed.
func (f *Writer) Close() {
	for _, r := range f.machines {
		r.close()
	}
}

// Received returns what has arrived so far.
func (f *Writer) Received() (files int, bytes int64) { return f.files, f.bytes }

// ProblemOf says why the files of a machine that has answered are incomplete, or returns "".
func (f *Writer) ProblemOf(machine string) string { return f.machines[machine].Problem() }

// Problems returns a line for each reason why files are incomplete, and the number of machines that the lines name.
func (f *Writer) Problems() (lines []string, machines int) {
	reasons := make(map[string][]string)
	for name, r := range f.machines {
		if why := r.Problem(); why != "" {
			reasons[why] = append(reasons[why], name)
			machines++
		}
	}

	for _, why := range slices.Sorted(maps.Keys(reasons)) {
		lines = append(lines, phrase.ReadableNames(reasons[why])+": "+why)
	}
	return lines, machines
}

// Err returns all problems as one error, or nil if everything has arrived.
func (f *Writer) Err() error {
	lines, n := f.Problems()
	if n == 0 {
		return nil
	}
	return fmt.Errorf("the files from %s are incomplete: %s", phrase.Plural(n, "machine"), strings.Join(lines, "; "))
}
