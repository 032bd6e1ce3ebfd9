// Package group manages a machine's groups and their members.
package group

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "group",
	Doc: "Manages the local groups in /etc/group with the programs of the shadow suite. Groups of a directory service are not shown. " +
		"An existing group may have any name. A new name has at most 32 letters, digits, dots, hyphens and underscores, and begins with a letter or an underscore.",
	Methods: []module.Method{
		module.Func("list", "Lists groups, by gid.", module.Read, here.list, module.MethodOptions{}),
		module.Func("add", "Creates a group if it does not exist.",
			module.Change, account.WithLock(here.add), module.MethodOptions{}),
		module.Func("modify", "Changes the name or gid of a group. Omitted fields stay as they are.",
			module.Change, account.WithLock(here.modify), module.MethodOptions{}),
		module.Func("remove", "Removes a group, unless it is a user's primary group.",
			module.Destroy, account.WithLock(here.remove), module.MethodOptions{}),
		module.Func("join", "Adds users to a group, including users of a directory service.",
			module.Change, account.WithLock(here.join), module.MethodOptions{}),
		module.Func("leave", "Removes users from a group, unless it is their primary group.",
			module.Change, account.WithLock(here.leave), module.MethodOptions{}),
	},
}

const maxGroups = 5000 // in one list

type machine struct{ account.Machine }

var here machine

// ListIn is the input of list.
type ListIn struct {
	Pattern string `json:"pattern" doc:"only names that match this glob" default:"*" max:"64"`
	GID     int64  `json:"gid" doc:"only groups with this gid; -1 means any" default:"-1" min:"-1" max:"4294967294"`
}

// Groups is the answer of list.
type Groups struct {
	Groups []Group `json:"groups" doc:"the groups, by gid; at most 5000"`
	Cut    int     `json:"cut,omitempty" doc:"number of groups omitted from the list"`
}

// Group is a local group with its members.
type Group struct {
	Name    string   `json:"name" doc:"its name"`
	GID     uint32   `json:"gid" doc:"its gid"`
	Members []string `json:"members,omitempty" doc:"users who have it as a supplementary group"`
	Primary []string `json:"primary,omitempty" doc:"users who have it as their primary group"`
}

func (m machine) list(_ context.Context, _ *module.Env, in ListIn) (Groups, error) {
	if _, err := path.Match(in.Pattern, ""); err != nil {
		return Groups{}, call.Errorf(call.Invalid, "pattern %q: %v", in.Pattern, err)
	}
	groups, err := m.Machine.Groups()
	if err != nil {
		return Groups{}, fmt.Errorf("read groups: %w", err)
	}
	users, err := m.Users()
	if err != nil {
		return Groups{}, fmt.Errorf("read users: %w", err)
	}
	primary := map[uint32][]string{}
	for _, u := range users {
		primary[u.GID] = append(primary[u.GID], u.Name)
	}
	slices.SortStableFunc(groups, func(a, b account.Group) int { return int(int64(a.GID) - int64(b.GID)) })
	out := Groups{Groups: []Group{}}
	for _, g := range groups {
		if ok, _ := path.Match(in.Pattern, g.Name); !ok || in.GID >= 0 && int64(g.GID) != in.GID {
			continue
		}
		if len(out.Groups) == maxGroups {
			out.Cut++
			continue
		}
		out.Groups = append(out.Groups, Group{Name: g.Name, GID: g.GID, Members: g.Members, Primary: primary[g.GID]})
	}
	return out, nil
}

// AddIn is the input of add.
type AddIn struct {
	Name   string `json:"name" doc:"the group" required:"true" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
	GID    int64  `json:"gid" doc:"its gid; -1 means the next free one" default:"-1" min:"-1" max:"4294967294"`
	Shared bool   `json:"shared" doc:"with gid: allow a gid that another group has"`
	System bool   `json:"system" doc:"allocate the gid from the system range"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

// Changed is the answer of methods that change a group.
type Changed struct {
	Name    string   `json:"name" doc:"the group"`
	Changed bool     `json:"changed" doc:"whether anything was done, or would be"`
	GID     *uint32  `json:"gid,omitempty" doc:"its gid; missing if it is not known yet"`
	Users   []string `json:"users,omitempty" doc:"users who were added or removed"`
}

func (m machine) add(ctx context.Context, env *module.Env, in AddIn) (Changed, error) {
	g, ok, err := m.FindGroup(in.Name)
	if err != nil {
		return Changed{}, err
	}
	if ok {
		if in.GID >= 0 && int64(g.GID) != in.GID {
			return Changed{}, call.Errorf(call.Failed, "group %s already exists with gid %d", in.Name, g.GID)
		}
		return Changed{Name: in.Name, GID: new(g.GID)}, nil
	}
	if err := account.CheckNewName(in.Name); err != nil {
		return Changed{}, err
	}
	if err := m.Taken(ctx, env, "group", in.Name); err != nil {
		return Changed{}, err
	}
	var args []string
	if in.GID >= 0 {
		if args, err = m.number(in.GID, in.Shared); err != nil {
			return Changed{}, err
		}
	}
	if in.System {
		args = append(args, "--system")
	}
	if !in.DryRun {
		if err := m.Tool(ctx, env, "", "groupadd", append(args, "--", in.Name)...); err != nil {
			return Changed{}, err
		}
		if g, ok, err = m.FindGroup(in.Name); err != nil || !ok {
			return Changed{Name: in.Name, Changed: true}, err
		}
		return Changed{Name: in.Name, Changed: true, GID: new(g.GID)}, nil
	}
	out := Changed{Name: in.Name, Changed: true}
	if in.GID >= 0 {
		out.GID = new(uint32(in.GID))
	}
	return out, nil
}

// number returns the arguments that set a gid. Unless shared is set, it refuses another group's gid.
func (m machine) number(gid int64, shared bool) ([]string, error) {
	args := []string{"--gid", strconv.FormatInt(gid, 10)}
	if shared {
		return append(args, "--non-unique"), nil
	}
	groups, err := m.Machine.Groups()
	if err != nil {
		return nil, fmt.Errorf("read groups: %w", err)
	}
	if i := slices.IndexFunc(groups, func(g account.Group) bool { return int64(g.GID) == gid }); i >= 0 {
		return nil, call.Errorf(call.Failed, "gid %d already belongs to group %s", gid, groups[i].Name)
	}
	return args, nil
}

// ModifyIn is the input of modify.
type ModifyIn struct {
	Name    string `json:"name" doc:"the group" required:"true" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
	NewName string `json:"new_name" doc:"its new name" max:"32" pattern:"[A-Za-z_][A-Za-z0-9_.-]*[$]?"`
	GID     int64  `json:"gid" doc:"its new gid; -1 leaves it unchanged. Existing files keep the old gid" default:"-1" min:"-1" max:"4294967294"`
	Shared  bool   `json:"shared" doc:"with gid: allow a gid that another group has"`
	DryRun  bool   `json:"dry_run" doc:"only show what would change"`
}

func (m machine) modify(ctx context.Context, env *module.Env, in ModifyIn) (Changed, error) {
	g, err := m.NeedGroup(in.Name)
	if err != nil {
		return Changed{}, err
	}
	out := Changed{Name: g.Name, GID: new(g.GID)}
	var args []string
	if in.GID >= 0 && int64(g.GID) != in.GID {
		if args, err = m.number(in.GID, in.Shared); err != nil {
			return out, err
		}
		out.GID = new(uint32(in.GID))
	}
	if in.NewName != "" && in.NewName != g.Name {
		_, ok, err := m.FindGroup(in.NewName)
		if err == nil && ok {
			err = call.Errorf(call.Failed, "group %s already exists", in.NewName)
		}
		if err != nil {
			return out, err
		}
		if err := m.Taken(ctx, env, "group", in.NewName); err != nil {
			return out, err
		}
		args = append(args, "--new-name", in.NewName)
		out.Name = in.NewName
	}
	if len(args) > 0 && !in.DryRun {
		if err := m.Tool(ctx, env, "", "groupmod", append(args, "--", g.Name)...); err != nil {
			return Changed{Name: g.Name}, err
		}
	}
	out.Changed = len(args) > 0
	return out, nil
}

// RemoveIn is the input of remove.
type RemoveIn struct {
	Name   string `json:"name" doc:"the group" required:"true" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

func (m machine) remove(ctx context.Context, env *module.Env, in RemoveIn) (Changed, error) {
	g, ok, err := m.FindGroup(in.Name)
	if err == nil && !ok {
		err = m.Taken(ctx, env, "group", in.Name)
	}
	if err != nil || !ok {
		return Changed{Name: in.Name}, err
	}
	users, err := m.Users()
	if err != nil {
		return Changed{}, fmt.Errorf("read users: %w", err)
	}
	if i := slices.IndexFunc(users, func(u account.User) bool { return u.GID == g.GID }); i >= 0 {
		return Changed{}, call.Errorf(call.Failed, "group %s is the primary group of user %s", in.Name, users[i].Name)
	}
	if !in.DryRun {
		if err := m.Tool(ctx, env, "", "groupdel", "--", in.Name); err != nil {
			return Changed{}, err
		}
	}
	return Changed{Name: in.Name, Changed: true, GID: new(g.GID)}, nil
}

// MembersIn is the input of join and leave.
type MembersIn struct {
	Name   string   `json:"name" doc:"the group" required:"true" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
	Users  []string `json:"users" doc:"the users" required:"true" min:"1" max:"1000" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*" unit:"names"`
	DryRun bool     `json:"dry_run" doc:"only show what would change"`
}

func (m machine) join(ctx context.Context, env *module.Env, in MembersIn) (Changed, error) {
	return m.members(ctx, env, in, "--add", false)
}

func (m machine) leave(ctx context.Context, env *module.Env, in MembersIn) (Changed, error) {
	return m.members(ctx, env, in, "--delete", true)
}

// members runs gpasswd with option for each named user whose current membership equals now.
func (m machine) members(ctx context.Context, env *module.Env, in MembersIn, option string, now bool) (Changed, error) {
	g, err := m.NeedGroup(in.Name)
	if err != nil {
		return Changed{}, err
	}
	out := Changed{Name: in.Name, GID: new(g.GID)}
	if now {
		g.Members = append(g.Members, m.ShadowMembers(in.Name)...)
	}

	var todo []string
	for _, name := range in.Users {
		u, err := m.LookUpUser(ctx, env, name)
		if !now && err != nil {
			return Changed{}, err
		}
		if now && err == nil && u.GID == g.GID {
			return out, call.Errorf(call.Failed,
				"%s is the primary group of %s; change it with user.modify", g.Name, name)
		}
		if slices.Contains(g.Members, name) == now && !slices.Contains(todo, name) {
			todo = append(todo, name)
		}
	}
	for _, name := range todo {
		if !in.DryRun {
			if err := m.Tool(ctx, env, "", "gpasswd", option, name, in.Name); err != nil {
				return out, err
			}
			// gpasswd overlooks a member after a space, which the C library accepts.
			if g, _ := m.NeedGroup(in.Name); slices.Contains(g.Members, name) == now {
				return out, call.Errorf(call.Failed, "gpasswd did not change /etc/group for %s; run grpck", name)
			}
		}
		out.Changed, out.Users = true, append(out.Users, name)
	}
	return out, nil
}
