package overlord

import "dominion/target"

// hints explain what a target misses when an order does not go by the map.
func (o *Overlord) hints(expr string, unknown []string) (out []string) {
	const most = 3
	for _, name := range unknown[:min(len(unknown), most)] {
		if text := o.hint(name); text != "" {
			out = append(out, name+": "+text)
		}
	}
	if expr == "*" {
		if subs := o.fleet.subs(); len(subs) > 0 {
			out = append(out, "'*' leaves out the machines below "+target.Fold(subs)+"; for the whole fleet add --delegate")
		}
	}
	return out
}

// hint says what an unknown name may mean; empty: nothing.
func (o *Overlord) hint(name string) string {
	if _, fixed := o.storage.group(name); fixed || o.storage.liveGroup(name) != nil {
		return "it is a group; did you mean @" + name + "?"
	}
	if ix, err := o.fleetIndex(); err == nil {
		if way, ok := ix.Route(name); ok && len(way) > 1 {
			return "it is below " + way[0] + ": add --delegate to an order"
		}
	}
	return ""
}
