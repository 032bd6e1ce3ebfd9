package modules

import (
	"context"
	"slices"
	"strings"

	"dominion/internal/func/funcd"
	"dominion/internal/func/xmlrpc"
	"dominion/module"
)

// kind is a way to identify users or groups. The table kinds is read-only.
type kind struct {
	one, many string
	list      string // the machine's own method that lists them
	number    string // that method's field, if the key is a number
	other     int    // index in kinds of the other key for the same entries
}

var kinds = [...]kind{
	{"user", "users", "user.list", "", 1},
	{"uid", "uids", "user.list", "uid", 0},
	{"group", "groups", "group.list", "", 3},
	{"gid", "gids", "group.list", "gid", 2},
}

// entry is a user or group.
type entry struct {
	name string
	id   any   // a number
	row  []any // as passwd(5) or group(5) has it; the password is always x
}

// key returns an entry's name or number.
func (k kind) key(e entry) any {
	if k.number != "" {
		return e.id
	}
	return e.name
}

// find returns the entries that match key, or all if key is empty.
func (k kind) find(ctx context.Context, env *funcd.Env, key funcd.Args) ([]entry, error) {
	if len(key) > 0 && key[0] == nil {
		return nil, nil
	}
	in := map[string]any{}
	if key.Has(0) && k.number != "" {
		id, err := key.Int(0, -1)
		if err != nil || id < 0 || id >= 1<<32-1 {
			return nil, err
		}
		in[k.number] = id
	}
	name := key.Text(0, "")
	if key.Has(0) && k.number == "" {
		if len(name) > 32 || strings.ContainsAny(name, `*?[\`) {
			return nil, nil // not a valid name
		}
		in["pattern"] = name
	}
	var out struct {
		Users []struct {
			Name, Comment, Home, Shell string
			UID, GID                   int64
		}
		Groups []struct {
			Name    string
			GID     int64
			Members []string
		}
		Cut int
	}
	if err := env.Call(ctx, k.list, in, &out); err != nil {
		return nil, err
	}
	if out.Cut > 0 {
		return nil, funcd.Raise("too many entries for one response; request them by name")
	}
	var all []entry
	for _, u := range out.Users {
		all = append(all, entry{u.Name, xmlrpc.Whole(u.UID), []any{u.Name, "x", xmlrpc.Whole(u.UID), xmlrpc.Whole(u.GID), xmlrpc.Text(u.Comment), xmlrpc.Text(u.Home), xmlrpc.Text(u.Shell)}})
	}
	for _, g := range out.Groups {
		all = append(all, entry{g.Name, xmlrpc.Whole(g.GID), []any{g.Name, "x", xmlrpc.Whole(g.GID), plainList(g.Members)}})
	}
	return all, nil
}

func plainList(texts []string) []any {
	out := make([]any, len(texts))
	for i, s := range texts {
		out[i] = xmlrpc.Text(s)
	}
	return out
}

// withQueries adds the read-only methods.
func withQueries(m funcd.Module) funcd.Module {
	for _, k := range kinds {
		other := kinds[k.other]
		exist := func(found []entry) any { return len(found) > 0 }
		info := orFalse(func(e entry) any { return e.row })
		m.Methods = append(
			m.Methods,
			k.single(k.one+"_exists", "Checks whether the given user or group exists.", exist),
			k.plural(k.many+"_exist", "Checks whether each of the given users or groups exists.", exist),
			k.single(k.one+"_info", "Returns the entry in /etc/passwd or /etc/group, or false if there is none.", info),
			k.plural(k.many+"_info", "Returns each entry in /etc/passwd or /etc/group, with false for a missing one.",
				info),
			k.single(k.one+"_to_"+other.one, "Converts between name and id; returns false if it is unknown.",
				orFalse(other.key)),
			k.plural(k.many+"_to_"+other.many,
				"Converts each argument between name and id, with false for an unknown one.",
				orFalse(other.key)),
			k.all(k.one+"_list", "Lists all "+k.many+".", k.key),
			k.all(k.many+"_list", "Lists all "+k.many+".", k.key),
		)
		if k.number == "" {
			row := func(e entry) any { return e.row }
			doc := "Lists all " + k.many + ", each with the fields of its entry."
			m.Methods = append(m.Methods, k.all(k.one+"_inventory", doc, row), k.all(k.many+"_inventory", doc, row))
		}
	}
	m.Methods = append(m.Methods, funcd.Method{
		Name: "grep", Doc: "Lists the users and groups whose names contain a word.", Effect: module.Read, Args: []funcd.Arg{{Name: "word", Type: "string"}},
		Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
			lists := map[string][]any{}
			for _, k := range []kind{kinds[0], kinds[2]} {
				all, err := k.find(ctx, env, nil)
				if err != nil {
					return nil, err
				}
				for _, e := range all {
					lists[k.one+"_list"] = append(lists[k.one+"_list"], e.name)
				}
			}
			return grepped(funcd.Args(args).Text(0, ""), "users", lists), nil
		},
	})
	return m
}

func orFalse(of func(entry) any) func([]entry) any {
	return func(found []entry) any {
		if len(found) == 0 {
			return false
		}
		return of(found[0])
	}
}

func (k kind) single(name, doc string, answer func([]entry) any) funcd.Method {
	return funcd.Method{Name: name, Doc: doc, Effect: module.Read, Args: []funcd.Arg{k.arg(k.one)}, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
		found, err := k.find(ctx, env, args)
		return answer(found), err
	}}
}

func (k kind) plural(name, doc string, answer func([]entry) any) funcd.Method {
	return funcd.Method{Name: name, Doc: doc, Effect: module.Read, Args: []funcd.Arg{{Name: k.many, Type: "list*"}}, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
		out := []any{}
		for i := range args {
			found, err := k.find(ctx, env, args[i:i+1])
			if err != nil {
				return nil, err
			}
			out = append(out, answer(found))
		}
		return out, nil
	}}
}

func (k kind) all(name, doc string, answer func(entry) any) funcd.Method {
	return funcd.Method{Name: name, Doc: doc, Effect: module.Read, Run: func(ctx context.Context, env *funcd.Env, _ []any) (any, error) {
		found, err := k.find(ctx, env, nil)
		found = slices.DeleteFunc(found, func(e entry) bool { n, large := e.id.(xmlrpc.Long); return large && n >= 1<<32-2 })
		out := make([]any, len(found))
		for i, e := range found {
			out[i] = answer(e)
		}
		return out, err
	}}
}

func (k kind) arg(name string) funcd.Arg {
	if k.number != "" {
		return funcd.Arg{Name: name, Type: "int"}
	}
	return funcd.Arg{Name: name, Type: "string"}
}
