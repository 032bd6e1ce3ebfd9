package process

import (
	"cmp"
	"context"
	"path"
	"regexp"
	"slices"

	"dominion/call"
	"dominion/internal/sys/names"
	"dominion/internal/text/phrase"
	"dominion/module"
)

// filter is a compiled Filter.
type filter struct {
	name             string
	program, command *regexp.Regexp
	uid              int // below 0: any
}

func (f Filter) compile(ctx context.Context, env *module.Env) (filter, error) {
	out := filter{name: f.Name, uid: -1}
	if _, err := path.Match(f.Name, ""); err != nil {
		return out, call.Errorf(call.Invalid, "name %q: %v", f.Name, err)
	}
	var err error
	if f.Program != "" {
		if out.program, err = regexp.Compile(f.Program); err != nil {
			return out, call.Errorf(call.Invalid, "program %q: %v", f.Program, err)
		}
	}
	if f.Command != "" {
		if out.command, err = regexp.Compile(f.Command); err != nil {
			return out, call.Errorf(call.Invalid, "command %q: %v", f.Command, err)
		}
	}
	if f.User != "" {
		out.uid, err = names.UID(ctx, env, f.User)
	}
	return out, err
}

func (f filter) holds(p process) bool {
	isNamed := f.name == "" || f.matchesName(p.Name) || f.matchesName(p.fullName())
	isOwned := f.uid < 0 || uint32(f.uid) == p.uid
	return isNamed && isOwned && f.matchesProgram(p) && (f.command == nil || f.command.MatchString(p.args))
}

func (f filter) matchesName(name string) bool {
	ok, _ := path.Match(f.name, name) // compile has checked the pattern.
	return ok
}

// matchesProgram searches the kernel's name, as pkill does, unless the expression is too long ever to match that.
func (f filter) matchesProgram(p process) bool {
	if f.program == nil {
		return true
	}
	if literal, _ := f.program.LiteralPrefix(); len(literal) > maxName {
		return f.program.MatchString(p.fullName())
	}
	return f.program.MatchString(p.Name)
}

func list(ctx context.Context, env *module.Env, in listIn) (List, error) {
	f, err := in.Filter.compile(ctx, env)
	if err != nil {
		return List{}, err
	}
	t, err := read(ctx, env)
	if err != nil {
		return List{}, err
	}
	found := slices.DeleteFunc(t.all, func(p process) bool { return !f.holds(p) })
	slices.SortFunc(found, func(a, b process) int {
		var by int
		switch in.Sort {
		case "memory":
			by = cmp.Compare(b.MemoryBytes, a.MemoryBytes)
		case "cpu":
			by = cmp.Compare(b.CPUSeconds, a.CPUSeconds)
		case "age":
			by = cmp.Compare(a.Start, b.Start)
		}
		return cmp.Or(by, cmp.Compare(a.PID, b.PID))
	})
	return answer(found, in.Limit), nil
}

// answer returns at most limit processes, or as many as fit into an answer.
func answer(found []process, limit int) List {
	out := List{Processes: []Process{}, Total: len(found)}
	size := 0
	for _, p := range found[:min(limit, len(found))] {
		if size += 500 + 6*len(p.Name) + 6*len(p.User) + jsonCost(p.Command); size > maxAnswer {
			break
		}
		out.Processes = append(out.Processes, p.Process)
	}
	if len(out.Processes) < out.Total {
		out.Warning = phrase.CutList(len(out.Processes), "item", "to see others, raise limit, or narrow the search")
	}
	return out
}

// jsonCost returns an upper bound of a text's size in JSON.
func jsonCost(s string) int {
	n := 0
	for _, c := range []byte(s) {
		if c < 0x20 || c == '"' || c == '\\' || c == 0x7f || c == 0xe2 {
			n += 5
		}
		n++
	}
	return n
}

func tree(ctx context.Context, env *module.Env, in treeIn) (List, error) {
	t, err := read(ctx, env)
	if err != nil {
		return List{}, err
	}
	found := t.below(in.PID)
	if len(found) == 0 {
		return List{}, call.Errorf(call.Failed, "process %d not found", in.PID)
	}
	return answer(found, in.Limit), nil
}

// below returns a process and its descendants, parents first.
func (t *table) below(root int) []process {
	children := map[int][]process{}
	var todo []process
	for _, p := range t.all {
		if p.PID == root {
			todo = append(todo, p)
		} else {
			children[p.Parent] = append(children[p.Parent], p)
		}
	}
	var out []process
	for len(todo) > 0 {
		p := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		out = append(out, p)
		next := children[p.PID]
		delete(children, p.PID) // visit each process once, even if /proc changed during the scan
		slices.SortFunc(next, func(a, b process) int { return cmp.Compare(b.PID, a.PID) })
		for _, c := range next {
			c.Depth = p.Depth + 1
			todo = append(todo, c)
		}
	}
	return out
}

// ListOwned returns the processes of a uid, by pid.
func ListOwned(ctx context.Context, env *module.Env, uid uint32) (owned []Process, _ error) {
	t, err := read(ctx, env)
	if err != nil {
		return nil, err
	}
	for _, p := range t.all {
		if p.uid == uid {
			owned = append(owned, p.Process)
		}
	}
	return owned, nil
}
