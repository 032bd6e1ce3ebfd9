package nodefile

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// included returns the file that an include means, or else makes a note.
func (r *reader) included(line int, path string) *source {
	f := r.sourceAt(path)
	if f == nil {
		r.note(line, "the included file %.200s is not read unless you also specify it on the command line", path)
	}
	return f
}

// sourceAt returns the file that the current one means by a path, or nil. The files may be copies from another
// host, so it is the one whose path ends most alike.
func (r *reader) sourceAt(path string) (best *source) {
	most := 0
	if !r.spend(len(r.sources)) {
		return nil
	}
	for _, s := range r.sources {
		if n := commonEnd(s.name, path); n > most && s.name != r.file {
			best, most = s, n
		}
	}
	return best
}

// commonEnd counts the parts in which the ends of two paths agree.
func commonEnd(a, b string) (n int) {
	for ; a != "" && b != "" && filepath.Base(a) == filepath.Base(b); n++ {
		a, _ = filepath.Split(strings.TrimRight(a, "/"))
		b, _ = filepath.Split(strings.TrimRight(b, "/"))
	}
	return n
}

// eachRoot reads the files that no other file includes. read splices the others in, and marks them as done. The
// first group of include is the path; include also matches comments and strings, without that group.
func (r *reader) eachRoot(files []*source, include *regexp.Regexp, read func(*source)) {
	inner := make(map[*source]bool)
	for _, f := range files {
		r.file = f.name
		for text := f.text; len(files) > 1; {
			at := include.FindStringSubmatchIndex(text)
			if at == nil {
				break
			}
			if at[2] >= 0 {
				inner[r.sourceAt(text[at[2]:at[3]])] = true
			}
			text = text[at[1]:]
		}
	}
	for _, onlyRoots := range []bool{true, false} { // files that include each other have no root
		for _, f := range files {
			if !f.done && (!onlyRoots || !inner[f]) {
				read(f)
			}
		}
	}
}

// enter makes f the current file while read runs. It refuses a file that includes itself.
func (r *reader) enter(f *source, read func()) {
	if slices.Contains(r.open, f) {
		r.fail(0, "include loop: this file and %s include each other", f.name)
		return
	}
	if !r.within(len(r.open), maxDepth) || f.done && !r.spend(len(f.text)) {
		return
	}
	outer := r.file
	r.file, r.open, f.done = f.name, append(r.open, f), true
	read()
	r.file, r.open = outer, r.open[:len(r.open)-1]
}
