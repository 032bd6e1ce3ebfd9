package user

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/names"
	"dominion/module"
)

// AddIn is the input of add.
type AddIn struct {
	Which
	UID     int64    `json:"uid" doc:"its uid; -1 means the next free one" default:"-1" min:"-1" max:"4294967294"`
	Group   string   `json:"group" doc:"its primary group; default: its own group, or the machine's default" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
	Groups  []string `json:"groups" doc:"supplementary groups" max:"1000" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*" unit:"names"`
	Comment string   `json:"comment" doc:"full name and other remarks" max:"255" pattern:"[^:\\n]*"`
	Home    string   `json:"home" doc:"home directory; default: the machine's default" max:"1024" pattern:"/[^:\\n]*"`
	Shell   string   `json:"shell" doc:"login shell; default: the machine's default" max:"1024" pattern:"/[^:\\n]*"`
	System  bool     `json:"system" doc:"create a system account, without a home"`
	NoHome  bool     `json:"no_home" doc:"do not create the home directory"`
	Hash    string   `json:"hash" doc:"hash of the password, as from openssl passwd -6; without one, password login is disabled" secret:"true" max:"512" pattern:"([$](5|6|7|2[abxy]|y|gy)[$][!-9;-~]{8,})?"`
	DryRun  bool     `json:"dry_run" doc:"only show what would change"`
	Force   bool     `json:"force" doc:"accept a shell that is missing, and a home of another user"`
}

func (m machine) add(ctx context.Context, env *module.Env, in AddIn) (Changed, error) {
	if err := m.checkShell(in.Shell, in.Force); err != nil {
		return Changed{Name: in.Name}, err
	}
	out, err := m.createAccount(ctx, env, in)
	needsHome := !in.System && !in.NoHome && !in.Force
	if err != nil || !needsHome {
		return out, err
	}

	u, exists, err := m.FindUser(in.Name)
	if exists && (!m.hasHome(u) || m.isForeign(u.Home, u.UID)) {
		return out, call.Errorf(call.Failed, "user %s exists, but its home %s is missing or belongs to another user; "+
			"correct that, or add no_home=true", u.Name, u.Home)
	}
	return out, err
}

func (m machine) createAccount(ctx context.Context, env *module.Env, in AddIn) (Changed, error) {
	u, ok, err := m.FindUser(in.Name)
	if err != nil {
		return Changed{}, err
	}
	out := Changed{Name: in.Name}
	if ok {
		out.UID = new(u.UID)
		return out, m.same(ctx, env, u, in)
	}
	if err := m.mayAdd(ctx, env, in); err != nil {
		return out, err
	}
	if in, err = m.findGroups(ctx, env, in); err != nil {
		return out, err
	}
	out.Changed = true
	if in.UID >= 0 {
		out.UID = new(uint32(in.UID))
	}
	if in.DryRun {
		return out, nil
	}
	if err := m.Tool(ctx, env, "", "useradd", append(in.options(), "--", in.Name)...); err != nil {
		if u, out.Changed, _ = m.FindUser(in.Name); out.Changed { // useradd may fail after it has written the account
			out.UID = new(u.UID)
			err = fmt.Errorf("the account was created, but: %w", err)
		}
		return out, err
	}
	if in.Hash != "" {
		if err := m.setHash(ctx, env, in.Name, in.Hash); err != nil {
			return out, fmt.Errorf("the account was created, but has no password: %w", err)
		}
	}
	if u, ok, err = m.FindUser(in.Name); err == nil && ok {
		out.UID = new(u.UID)
	}
	return out, err
}

// options returns the arguments of useradd(8).
func (in AddIn) options() []string {
	var args []string
	option := func(name, value string) {
		if value != "" {
			args = append(args, name, value)
		}
	}
	if in.UID >= 0 {
		option("--uid", strconv.FormatInt(in.UID, 10))
	}
	option("--gid", in.Group)
	option("--groups", strings.Join(in.Groups, ","))
	option("--comment", in.Comment)
	option("--home-dir", in.Home)
	option("--shell", in.Shell)
	if in.System {
		args = append(args, "--system")
	}
	if in.System || in.NoHome {
		return append(args, "--no-create-home")
	}
	return append(args, "--create-home")
}

// mayAdd returns an error if useradd would refuse, so that a dry run does not promise success.
func (m machine) mayAdd(ctx context.Context, env *module.Env, in AddIn) error {
	if err := account.CheckNewName(in.Name); err != nil {
		return err
	}
	if err := m.Taken(ctx, env, "passwd", in.Name); err != nil {
		return err
	}
	users, err := m.Machine.Users()
	if err != nil {
		return fmt.Errorf("read users: %w", err)
	}
	if i := slices.IndexFunc(users, func(u account.User) bool { return int64(u.UID) == in.UID }); i >= 0 {
		return call.Errorf(call.Failed, "uid %d already belongs to user %s", in.UID, users[i].Name)
	}
	return nil
}

// groupWord returns useradd's argument for a group. useradd reads an all-digit name as a gid.
func groupWord(g account.Group) string {
	if strings.Trim(g.Name, "0123456789 ") == "" {
		return strconv.FormatUint(uint64(g.GID), 10)
	}
	return g.Name
}

// findGroups returns the input with its groups in the form that useradd needs. They must exist. Only the primary group
// may come from a directory service, because useradd cannot add a member there.
func (m machine) findGroups(ctx context.Context, env *module.Env, in AddIn) (AddIn, error) {
	in.Groups = slices.Clone(in.Groups)
	for i, name := range in.Groups {
		g, err := m.NeedGroup(name)
		if err != nil {
			return in, err
		}
		in.Groups[i] = groupWord(g)
	}

	// useradd would fail to create the account's own group.
	if g, exists, _ := m.FindGroup(in.Name); exists && in.Group == "" && m.HasUserGroups() {
		if g.GID < 1000 && !in.System { // A user named admin or docker must not get these rights by accident.
			return in, call.Errorf(call.Failed, "%s is a system group; choose the primary group with group=", g.Name)
		}
		in.Group = g.Name
	}
	if in.Group == "" {
		return in, nil
	}
	g, err := m.LookUpGroup(ctx, env, in.Group)
	in.Group = groupWord(g)
	return in, err
}

// same returns an error unless an existing account matches the input.
func (m machine) same(ctx context.Context, env *module.Env, u account.User, in AddIn) error {
	differs := func(what, is string) error {
		return call.Errorf(call.Failed, "user %s already exists with a different %s: %s", u.Name, what, is)
	}
	switch {
	case in.UID >= 0 && int64(u.UID) != in.UID:
		return differs("uid", strconv.FormatUint(uint64(u.UID), 10))
	case in.Home != "" && in.Home != u.Home:
		return differs("home", u.Home)
	case in.Shell != "" && in.Shell != u.Shell:
		return differs("shell", u.Shell)
	case in.Comment != "" && in.Comment != u.Comment:
		return differs("comment", u.Comment)
	}
	if _, s, _ := m.secret(u.Name); in.Hash != "" && in.Hash != strings.TrimLeft(s.Hash, "!") {
		return call.Errorf(call.Failed, "user %s exists and has no password, or a different one; set it with "+
			"user.password, or omit hash", u.Name)
	}
	groups, err := m.Groups()
	if err != nil {
		return fmt.Errorf("read groups: %w", err)
	}
	if in.Group != "" {
		primary, err := m.LookUpGroup(ctx, env, in.Group)
		if err != nil {
			return err
		}
		if primary.GID != u.GID {
			return differs("primary group", names.Learn(ctx, env, nil, []uint32{u.GID}).Group(u.GID))
		}
	}
	// Several names may share a number, and a group may have several lines.
	for _, name := range in.Groups {
		if !slices.ContainsFunc(groups, func(g account.Group) bool {
			return g.Name == name && (g.GID == u.GID || slices.Contains(g.Members, u.Name))
		}) {
			return call.Errorf(call.Failed, "user %s exists and is not a member of %s; add it with group.join", u.Name, name)
		}
	}
	return nil
}
