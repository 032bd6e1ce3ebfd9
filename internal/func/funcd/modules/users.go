package modules

import (
	"context"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/modules/account"
	"dominion/module"
)

// users answers false where the machine's own methods refuse, as for a missing account or a name or number
// that is taken.
func users() funcd.Module {
	m := funcd.Module{Name: "users", Version: "0,5", APIVersion: "0.0.1", Doc: "Manages users and groups."}
	for _, c := range changes() {
		m.Methods = append(m.Methods, c.single())
		if c.many != "" {
			m.Methods = append(m.Methods, c.plural())
		}
	}
	m.Methods = append(m.Methods, funcd.Method{
		Name: "passwd", Doc: "Sets the password of a user.", Effect: module.Change, Secret: true,
		Args: []funcd.Arg{{Name: "user", Type: "string"}, {Name: "password", Type: "string"}},
		Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
			a := funcd.Args(args)
			hash, err := account.HashPassword(a.Text(1, ""))
			if err != nil {
				return nil, err
			}
			return refusalAsFalse(env, env.Call(ctx, "user.password", map[string]any{"name": a.Text(0, ""), "hash": hash}, nil))
		},
	})
	return withQueries(m)
}

// change is an operation on a user or group. Its method for one takes the name and then the value. Its
// method for many takes the value first.
type change struct {
	one, many string
	doc       string
	effect    module.Effect
	method    string     // the machine's own method
	fresh     bool       // the answer is false unless something changed
	value     *funcd.Arg // nil: there is none
	// fields builds the input of method.
	fields func(ctx context.Context, env *funcd.Env, name string, value funcd.Args) (map[string]any, error)
}

// sets returns a fields function that sets the name, field to the value as a string, and flags to true.
func sets(field string, flags ...string) func(context.Context, *funcd.Env, string, funcd.Args) (map[string]any, error) {
	return func(_ context.Context, _ *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
		out := map[string]any{"name": name}
		if value.Has(0) {
			out[field] = value.Text(0, "")
		}
		for _, f := range flags {
			out[f] = true
		}
		return out, nil
	}
}

// numbers is sets for a value that is a number.
func numbers(field string, flags ...string) func(context.Context, *funcd.Env, string, funcd.Args) (map[string]any, error) {
	return func(ctx context.Context, env *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
		out, err := sets(field, flags...)(ctx, env, name, value)
		if err == nil && value.Has(0) {
			out[field], err = value.Int(0, -1)
		}
		return out, err
	}
}

// days is sets for a value that means never when it is empty or -1.
func days(field string) func(context.Context, *funcd.Env, string, funcd.Args) (map[string]any, error) {
	return func(_ context.Context, _ *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
		when := value.Text(0, "")
		if when == "" || when == "-1" {
			when = "never"
		}
		return map[string]any{"name": name, field: when}, nil
	}
}

func comment(_ context.Context, _ *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
	text := value.Text(0, "")
	return map[string]any{"name": name, "comment": text, "no_comment": text == ""}, nil
}

func member(_ context.Context, _ *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
	return map[string]any{"name": value.Text(0, ""), "users": []string{name}}, nil
}

// primary is the fields function that sets the primary group by its number.
func primary(ctx context.Context, env *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
	groups, err := kinds[3].find(ctx, env, value)
	if err != nil {
		return nil, err
	}
	if len(groups) == 0 {
		return nil, call.Errorf(call.Failed, "no group has the gid %s", value.Text(0, ""))
	}
	return map[string]any{"name": name, "group": groups[0].name}, nil
}

// leaving reads the options of user_del.
func leaving(_ context.Context, _ *funcd.Env, name string, value funcd.Args) (map[string]any, error) {
	out := map[string]any{"name": name}
	for _, option := range value.Rest(0) {
		field, ok := map[string]string{"force": "force", "remove": "home"}[option]
		if !ok {
			return nil, call.Errorf(call.Failed, "user_del has no option %q", option)
		}
		out[field] = true
	}
	return out, nil
}

func changes() []change {
	text := func(name string) *funcd.Arg { return &funcd.Arg{Name: name, Type: "string"} }
	number := func(name string) *funcd.Arg { return &funcd.Arg{Name: name, Type: "int"} }
	gid := &funcd.Arg{Name: "gid", Type: "int", Optional: true}
	return []change{
		{"group_add", "groups_add", "Creates a group", module.Change, "group.add", true, gid, numbers("gid")},
		{"group_add_non_unique", "", "Creates a group, whose gid need not be unique", module.Change, "group.add", true, gid, numbers("gid", "shared")},
		{"group_del", "groups_del", "Removes a group", module.Destroy, "group.remove", true, nil, sets("")},
		{"group_set_gid", "", "Sets the gid of a group", module.Change, "group.modify", false, number("gid"), numbers("gid")},
		{"group_set_gid_non_unique", "", "Sets the gid of a group, which need not be unique", module.Change, "group.modify", false, number("gid"), numbers("gid", "shared")},
		{"group_set_groupname", "", "Renames a group", module.Change, "group.modify", false, text("new"), sets("new_name")},
		{"user_add", "users_add", "Creates a user", module.Change, "user.add", true, nil, sets("", "force")},
		{"user_del", "users_del", "Removes a user", module.Destroy, "user.remove", true, &funcd.Arg{Name: "options", Type: "list*", Doc: "force, remove"}, leaving},
		{"user_lock", "users_lock", "Locks the password of a user", module.Change, "user.lock", false, nil, sets("")},
		{"user_unlock", "users_unlock", "Unlocks the password of a user", module.Change, "user.unlock", false, nil, sets("")},
		{"user_set_shell", "users_set_shell", "Sets the login shell of a user", module.Change, "user.modify", false, text("shell"), sets("shell", "force")},
		{"user_set_home", "", "Sets the home directory of a user", module.Change, "user.modify", false, text("home"), sets("home", "force")},
		{"user_move_home", "", "Sets the home directory of a user, and moves its content", module.Change, "user.modify", false, text("home"), sets("home", "move_home")},
		{"user_set_loginname", "", "Renames a user", module.Change, "user.modify", false, text("new"), sets("new_name")},
		{"user_set_comment", "", "Sets the comment of a user", module.Change, "user.modify", false, text("comment"), comment},
		{"user_set_expiredate", "users_set_expiredate", "Sets the day on which a user expires", module.Change, "user.modify", false, text("date"), days("expires")},
		{"user_set_uid", "", "Sets the uid of a user", module.Change, "user.modify", false, number("uid"), numbers("uid")},
		{"user_set_uid_non_unique", "", "Sets the uid of a user, which need not be unique", module.Change, "user.modify", false, number("uid"), numbers("uid", "shared")},
		{
			"user_set_inactive", "users_set_inactive",
			"Sets how many days after a password's expiry the account is locked",
			module.Change, "user.modify", false, number("days"), days("inactive"),
		},
		{"user_set_gid", "users_set_gid", "Sets the primary group of a user by gid", module.Change, "user.modify", false, number("gid"), primary},
		{"user_set_group", "users_set_group", "Sets the primary group of a user by name", module.Change, "user.modify", false, text("group"), sets("group")},
		{"user_add_to_group", "users_add_to_group", "Adds a user to a group", module.Change, "group.join", false, text("group"), member},
	}
}

// single is the method for one: (name[, value]).
func (c change) single() funcd.Method {
	what, _, _ := strings.Cut(c.one, "_")
	args := []funcd.Arg{{Name: what, Type: "string"}}
	if c.value != nil {
		args = append(args, *c.value)
	}
	return funcd.Method{Name: c.one, Doc: c.doc + ".", Effect: c.effect, Args: args, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
		return c.do(ctx, env, funcd.Args(args).Text(0, ""), args[1:])
	}}
}

// plural is the method for many: ([value, ]names…). It returns one answer for each name.
func (c change) plural() funcd.Method {
	what, _, _ := strings.Cut(c.many, "_")
	args, lead := []funcd.Arg{{Name: what, Type: "list*"}}, 0
	if c.value != nil && !c.value.Optional && c.value.Type != "list*" {
		args, lead = slices.Insert(args, 0, *c.value), 1
	}
	return funcd.Method{Name: c.many, Doc: c.doc + ". It does so for each of the given " + what + ".", Effect: c.effect, Timeout: 10 * time.Minute, Args: args, Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
		out := []any{}
		for _, name := range funcd.Args(args).Rest(lead) {
			ok, err := c.do(ctx, env, name, args[:lead])
			if err != nil {
				return nil, err
			}
			out = append(out, ok)
		}
		return out, nil
	}}
}

func (c change) do(ctx context.Context, env *funcd.Env, name string, value funcd.Args) (any, error) {
	fields, err := c.fields(ctx, env, name, value)
	if err != nil {
		return refusalAsFalse(env, err)
	}
	var out struct {
		Changed bool `json:"changed"`
	}
	ok, err := refusalAsFalse(env, env.Call(ctx, c.method, fields, &out))
	return ok && (out.Changed || !c.fresh), err
}

// refusalAsFalse turns a method's refusal into false, and writes the reason to the call's log. Other errors, such as
// a timeout, stay errors.
func refusalAsFalse(env *funcd.Env, err error) (bool, error) {
	if code := call.CodeOf(err); err != nil && (code == call.Failed || code == call.Invalid) {
		env.Tell("%v", err)
		return false, nil
	}
	return err == nil, err
}
