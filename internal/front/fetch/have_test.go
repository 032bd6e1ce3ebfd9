package fetch

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/modules/copy"
	"dominion/module"
)

// again is run for a command that says what it has. edit may change the order before the machine gets it.
func (l *logFetch) again(match string, exclude []string, edit func(*copy.GetIn)) (bytes int, _ error) {
	l.last = NewWriter(l.to, l.from)
	defer l.last.Close()
	if err := l.last.Select(match, exclude); err != nil {
		return 0, err
	}
	l.last.ReadLocalCopies(l.t.Context(), []string{"m1"})

	var in copy.GetIn
	arguments, err := l.last.Arguments()
	if err := errors.Join(err, json.Unmarshal(arguments, &in)); err != nil {
		return 0, err
	}
	if edit != nil {
		edit(&in)
	}
	arguments, _ = json.Marshal(in)
	l.last.Answered([]string{"m1"}) // A result may overtake the output.
	_, err = copy.Module.Methods[1].Run(l.t.Context(), &module.Env{Machine: "m1", Stdout: l}, arguments)
	return len(arguments) + int(l.last.bytes), errors.Join(err, l.last.Err())
}

func (l *logFetch) local(name string) string { return filepath.Join(l.to, "m1", l.from, name) }

func (l *logFetch) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func newTreeFetch(t *testing.T, files map[string]string) *logFetch {
	l := newLogFetch(t, nil)
	for name, text := range files {
		l.must(os.MkdirAll(filepath.Dir(filepath.Join(l.from, name)), 0o755))
		l.must(os.WriteFile(filepath.Join(l.from, name), []byte(text), 0o600))
	}
	return l
}

// flipByte changes the content of a file, and neither its size nor its time.
func flipByte(name string) error {
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	b[0]++
	return errors.Join(os.WriteFile(name, b, 0), os.Chtimes(name, info.ModTime(), info.ModTime()))
}

func describeTree(l *logFetch, dir string) string {
	var out strings.Builder
	l.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, _ := d.Info()
		content, err := os.ReadFile(filepath.Join(dir, name))
		fmt.Fprintf(&out, "%s %s %d %d %.5q\n", name, info.Mode(), info.ModTime().UnixNano(), info.Size(), content)
		return err
	}))
	return out.String()
}

func TestFetchSendsOnlyWhatDiffers(t *testing.T) {
	files := map[string]string{"large": busyLog[:50_000], "d0/empty": ""}
	for i := range 200 {
		files[fmt.Sprintf("d%d/f%d", i%20, i)] = busyLog[:1500]
	}
	const all = 350_000
	l := newTreeFetch(t, files)
	l.must(l.run(nil))
	if bytes, err := l.again("", nil, nil); err != nil || bytes > all/100 {
		t.Errorf("an unchanged tree costs %d bytes, %v; want at most %d", bytes, err, all/100)
	}

	for what, change := range map[string]func(string) error{
		"content": flipByte,
		"mode":    func(name string) error { return os.Chmod(name, 0o700) },
		"time":    func(name string) error { return os.Chtimes(name, time.Unix(9, 9), time.Unix(9, 9)) },
		"kind":    func(name string) error { return errors.Join(os.Remove(name), os.Symlink("x", name)) },
	} {
		for _, dir := range []string{l.local(""), l.from} {
			if what == "kind" && dir == l.from {
				continue
			}
			l.must(errors.Join(change(dir+"/large"), change(dir+"/d7/f7")))
			bytes, err := l.again("", nil, nil)
			if err != nil || bytes > all/2 || describeTree(l, l.local("")) != describeTree(l, l.from) {
				t.Fatalf("another %s in %s costs %d bytes, %v, or the trees differ", what, dir, bytes, err)
			}
		}
	}
}

func TestFetchNoticesALocalEditAfterItsOrder(t *testing.T) {
	l := newLogFetch(t, map[string]string{"log": busyLog})
	l.must(l.run(nil))
	_, err := l.again("", nil, func(*copy.GetIn) { l.must(overwriteWith("edited")(l.local("log"))) })
	if err == nil || !strings.Contains(err.Error(), "log was changed locally during the fetch") {
		t.Errorf("the error is %v", err)
	}
}

func TestResumedFetchLeavesNoEarlierFileStale(t *testing.T) {
	for _, isRead := range []bool{true, false} {
		l := newLogFetch(t, map[string]string{"a": "old", "log": busyLog})
		if l.run(func(string) error { return io.ErrClosedPipe }) == nil {
			t.Fatal("the fetch did not break off")
		}
		l.must(overwriteWith("new")(l.from + "/a"))

		l.midway = nil
		bytes, err := l.again("", nil, func(in *copy.GetIn) {
			if !isRead { // The order has no room for this machine's sums.
				clear(l.last.local)
				arguments, err := l.last.Arguments()
				*in = copy.GetIn{}
				l.must(errors.Join(err, json.Unmarshal(arguments, in)))
			}
		})
		if err != nil || bytes > minResume*2/3 {
			t.Errorf("%d bytes came, %v", bytes, err)
		}
		l.arrived(map[string]string{"a": "new", "log": busyLog})
	}
}

func TestFetchTakesOnlyTheSelectedFiles(t *testing.T) {
	files := map[string]string{"a.log": "", "b.gz": "", ".c.log": "", "d/e.log": "", "d/f/g.log": "", "[ab].log": ""}
	for _, tt := range []struct{ match, exclude, want string }{
		{"*.log", "", "a.log [ab].log"},
		{"[ab].log", "", "[ab].log"},
		{"[ac].log", "", "a.log"},
		{"*/*.log", "", "d/e.log"},
		{"**/?.log", "f/", "a.log d/e.log"},
		{"?", "/d/e.*", "d/f/g.log"},
		{"", "*.log", "b.gz"},
	} {
		l, want := newTreeFetch(t, files), make(map[string]string)
		for name := range strings.FieldsSeq(tt.want) {
			want[name] = ""
		}
		_, err := l.again(tt.match, strings.Fields(tt.exclude), nil)
		l.must(err)
		l.arrived(want)

		_, err = l.again(tt.match, strings.Fields(tt.exclude), func(in *copy.GetIn) { in.Match, in.Exclude = "", nil })
		if err == nil || !strings.Contains(err.Error(), "was not requested") {
			t.Errorf("%+v: a machine that sends everything gives %v", tt, err)
		}
		l.arrived(want)
	}
}

func TestPatternNeverLeavesItsDirectory(t *testing.T) {
	l, outside := newLogFetch(t, nil), newLogFetch(t, map[string]string{"secret": "s"})
	l.must(os.Symlink(outside.from, l.from+"/[l]"))
	for _, match := range []string{"*/secret", "[l]/secret", "**/secret", "*/../../*/secret", "link/*"} {
		_, err := l.again("", nil, func(in *copy.GetIn) { in.Match = match })
		if code := call.CodeOf(err); code == call.OK || l.last.bytes > 100 {
			t.Errorf("%s gives %d bytes, %v", match, l.last.bytes, err)
		}
	}
	l.arrived(nil)
}

// Otherwise one refusal in the target would make the command order the pattern as a name from all.
func TestUnchangedFilesCountAsAnExpansionOfTheirPattern(t *testing.T) {
	l := newTreeFetch(t, map[string]string{"a.log": strings.Repeat("x", 100_000)})
	for round, most := range []int{200_000, 1000} {
		bytes, err := l.again("*.log", nil, nil)
		if err != nil || bytes > most || !l.last.HasExpanded() {
			t.Errorf("fetch %d took %d bytes, has expanded: %t, %v", round+1, bytes, l.last.HasExpanded(), err)
		}
	}
}
