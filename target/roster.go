package target

import (
	"cmp"
	"slices"
	"strings"
)

// Roster is a list of pre-parsed names. It folds subsets of them, and looks up folded text, without
// parsing each name again. It is immutable and safe for concurrent use.
type Roster struct {
	names    []string
	families []family // without rows, by skeleton
	family   []int32  // of each name
	row      []int32  // of each name: the index of its first number in numbers
	numbers  []number
}

// NewRoster builds a roster and retains names. They must be valid (call.ParseName), in lower case, sorted
// and unique.
func NewRoster(names []string) *Roster {
	r := &Roster{names: names, family: make([]int32, len(names)), row: make([]int32, len(names))}
	index := make(map[string]int32)
	var skeleton []byte
	for i, name := range names {
		r.row[i] = int32(len(r.numbers))
		skeleton, r.numbers = dissect(name, skeleton[:0], r.numbers)
		f, ok := index[string(skeleton)]
		if !ok {
			f = int32(len(r.families))
			r.families = append(r.families, family{skeleton: string(skeleton), columns: len(r.numbers) - int(r.row[i])})
			index[r.families[f].skeleton] = f
		}
		r.family[i] = f
	}
	order := make([]int32, len(r.families))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int { return r.families[a].compare(&r.families[b]) })
	sorted, now := make([]family, len(order)), make([]int32, len(order))
	for to, from := range order {
		sorted[to], now[from] = r.families[from], int32(to)
	}
	for i, f := range r.family {
		r.family[i] = now[f]
	}
	r.families = sorted
	return r
}

// Fold is the function Fold for the names at the given positions, which must be ascending.
func (r *Roster) Fold(at []int32) string {
	at = slices.Clone(at)
	byFamily := func(a, b int32) int { return cmp.Compare(r.family[a], r.family[b]) }
	if !slices.IsSortedFunc(at, byFamily) {
		slices.SortStableFunc(at, byFamily)
	}

	var b []byte
	for len(at) > 0 {
		n := 1
		for n < len(at) && r.family[at[n]] == r.family[at[0]] {
			n++
		}
		b = r.appendFamily(b, at[:n])
		at = at[n:]
	}
	return string(b)
}

// appendFamily writes names of one family.
func (r *Roster) appendFamily(b []byte, at []int32) []byte {
	f := r.families[r.family[at[0]]]
	if f.columns != 1 {
		for _, i := range at {
			f.rows = append(f.rows, r.numbers[r.row[i]:int(r.row[i])+f.columns]...)
		}
		return f.append(b)
	}

	var spans []span
	for _, i := range at {
		n := r.numbers[r.row[i]]
		if last := len(spans) - 1; last >= 0 && spans[last].hi+1 == n {
			spans[last].hi++
		} else {
			spans = append(spans, span{n, n})
		}
	}
	return f.appendSpans(b, spans)
}

// Find expands a folded text. It returns the ascending positions of the names that the roster has, and the
// other names, sorted. Limits and errors are those of Expand.
func (r *Roster) Find(folded string) (at []int32, others []string, err error) {
	f := finder{r: r}
	ranges, total, err := readFolded(folded, f.name)
	if err != nil {
		return nil, nil, err
	}
	f.at = slices.Grow(f.at, min(total, len(r.names)))
	for _, p := range ranges {
		f.pattern(p)
	}
	if !f.ascending() {
		slices.Sort(f.at)
		f.at = slices.Compact(f.at)
	}
	slices.Sort(f.others)
	return f.at, slices.Compact(f.others), nil
}

// finder looks for names in a roster.
type finder struct {
	r      *Roster
	at     []int32
	others []string
}

func (f *finder) ascending() bool {
	for i := 1; i < len(f.at); i++ {
		if f.at[i-1] >= f.at[i] {
			return false
		}
	}
	return true
}

func (f *finder) name(name string) { f.find(name) }

func (f *finder) find(name string) (found bool) {
	near := 0
	if n := len(f.at); n > 0 {
		near = int(f.at[n-1])
	}
	i, found := Seek(f.r.names, name, near)
	if found {
		f.at = append(f.at, int32(i))
	} else {
		f.others = append(f.others, strings.Clone(name))
	}
	return found
}

// pattern looks for the names of a pattern with ranges.
func (f *finder) pattern(p *pattern) {
	is := func(t token) bool { return t.kind == count }
	k := slices.IndexFunc(p.tokens, is)
	if slices.ContainsFunc(p.tokens[k+1:], is) { // several columns
		for b := range p.names() {
			f.find(string(b))
		}
		return
	}
	var before, after, b []byte
	for _, t := range p.tokens[:k] {
		before = append(before, t.text...)
	}
	for _, t := range p.tokens[k+1:] {
		after = append(after, t.text...)
	}
	for _, s := range p.tokens[k].nums {
		for n := s.lo; n <= s.hi; n++ {
			b = append(n.append(append(b[:0], before...)), after...)
			if f.find(string(b)) {
				n += f.follow(n, s.hi)
			}
		}
	}
}

// follow continues after the last name found, which has the number n. In a one-column family, it adds the
// next roster names while their numbers are consecutive, up to last. It returns how many it added.
func (f *finder) follow(n, last number) (taken number) {
	r, i := f.r, f.at[len(f.at)-1]
	of := r.family[i]
	if r.families[of].columns != 1 || r.numbers[r.row[i]] != n {
		return 0
	}
	for i++; n+taken < last && int(i) < len(r.names) && r.family[i] == of && r.numbers[r.row[i]] == n+taken+1; i++ {
		f.at = append(f.at, i)
		taken++
	}
	return taken
}
