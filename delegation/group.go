package delegation

// Groups splits paths by how an overlord handles them.
type Groups struct {
	Direct []string // its own minions that run the call
	Hops   []Hop    // sub-overlords that forward it
}

// Hop is a sub-overlord and the remaining paths below it. It runs the call itself only if it is also in
// Direct.
type Hop struct {
	Name string
	Rest []Path
}

// Group splits paths into direct ones and the rest, which it groups by next hop. It keeps the order of the
// paths, and orders hops by their first path. It keeps duplicates and skips empty paths. Each Rest aliases
// paths.
func Group(paths []Path) Groups {
	var g Groups
	at := make(map[string]int)
	for _, p := range paths {
		switch len(p) {
		case 0:
		case 1:
			g.Direct = append(g.Direct, p[0])
		default:
			i, ok := at[p[0]]
			if !ok {
				i = len(g.Hops)
				at[p[0]] = i
				g.Hops = append(g.Hops, Hop{Name: p[0]})
			}
			g.Hops[i].Rest = append(g.Hops[i].Rest, p[1:])
		}
	}
	return g
}

// Machines returns the machine at the end of each path, in their order.
func Machines(paths []Path) []string {
	var out []string
	for _, p := range paths {
		if len(p) > 0 {
			out = append(out, p[len(p)-1])
		}
	}
	return out
}
