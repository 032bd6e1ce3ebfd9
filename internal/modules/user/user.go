// Package user manages a machine's accounts, their password hashes and their ssh keys.
package user

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/work/callargs"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "user",
	Doc: "Manages the local accounts in /etc/passwd with the programs of the shadow suite. Accounts of a directory " +
		"service are not shown, but the methods for ssh keys accept them, and a primary group may come from " +
		"there. Specify a password as a hash, such as the output of `openssl passwd -6`. The agent " +
		"never puts the hash on the command line of a program. An existing account may have any name. A new name " +
		"has at most 32 letters, digits, dots, hyphens and underscores, and begins with a letter or an " +
		"underscore.",
	Methods: []module.Method{
		module.Func("list", "Lists accounts, by uid.", module.Read, here.list, module.MethodOptions{}),
		module.Func("add", "Creates an account if it does not exist.",
			module.Change, account.WithLock(here.add), module.MethodOptions{}),
		module.Func("modify", "Changes an account. Omitted fields stay as they are.",
			module.Change, account.WithLock(here.modify), module.MethodOptions{Timeout: callargs.LongTimeout}),
		module.Func("remove", "Removes an account, and optionally its home.",
			module.Destroy, account.WithLock(here.remove), module.MethodOptions{Timeout: callargs.LongTimeout}),
		module.Func("lock", "Locks an account against all new logins, and lists the sessions that it still has.",
			module.Change, account.WithLock(here.lock), module.MethodOptions{}),
		module.Func("unlock", "Unlocks an account, and restores the expiry date that it had before the lock.",
			module.Change, account.WithLock(here.unlock), module.MethodOptions{}),
		module.Func("password", "Sets the password of an account by its hash. A locked password stays locked.",
			module.Change, account.WithLock(here.password), module.MethodOptions{}),
		module.Func("keys", "Lists the ssh keys of an account, from all files that sshd reads for it.",
			module.Read, here.keys, module.MethodOptions{}),
		module.Func("key_add",
			"Adds an ssh key to an account. If the account already has the key, nothing changes unless you specify "+
				"different options, which replace the old ones. To drop all options of a key, remove the "+
				"key first.",
			module.Change, here.keyAdd, module.MethodOptions{}),
		module.Func("key_remove",
			"Removes an ssh key from an account. It removes the key from every file that it can, and then fails if "+
				"sshd may still accept the key. It lists the sessions that the account still has.",
			module.Change, here.keyRemove, module.MethodOptions{}),
	},
}

const maxUsers = 2500 // in one list, which leaves some 400 bytes for each

type machine struct{ account.Machine }

var here machine

// ListIn is the input of list.
type ListIn struct {
	Pattern string `json:"pattern" doc:"only names that match this glob" default:"*" max:"64"`
	UID     int64  `json:"uid" doc:"only accounts with this uid; -1 means any" default:"-1" min:"-1" max:"4294967294"`
	People  bool   `json:"people" doc:"only accounts with a uid from 1000 to 60000"`
}

// Users is the answer of list.
type Users struct {
	Users []User `json:"users" doc:"the accounts, by uid; at most 2500"`
	Cut   int    `json:"cut,omitempty" doc:"number of accounts omitted from the list"`
}

// User is an account.
type User struct {
	Name     string     `json:"name" doc:"its name"`
	UID      uint32     `json:"uid" doc:"its uid"`
	GID      uint32     `json:"gid" doc:"gid of its primary group"`
	Group    string     `json:"group,omitempty" doc:"name of its primary group"`
	Groups   []string   `json:"groups,omitempty" doc:"its supplementary groups"`
	Comment  string     `json:"comment,omitempty" doc:"full name and other remarks"`
	Home     string     `json:"home" doc:"home directory"`
	Shell    string     `json:"shell" doc:"login shell"`
	Password string     `json:"password" doc:"set, none (password login is disabled), empty (no password is asked for) or unknown"`
	Locked   bool       `json:"locked" doc:"whether the password is locked"`
	Expires  *time.Time `json:"expires,omitempty" doc:"when the account expires or expired"`
}

func (m machine) list(_ context.Context, _ *module.Env, in ListIn) (Users, error) {
	if _, err := path.Match(in.Pattern, ""); err != nil {
		return Users{}, call.Errorf(call.Invalid, "pattern %q: %v", in.Pattern, err)
	}
	users, err := m.Machine.Users()
	if err != nil {
		return Users{}, fmt.Errorf("read users: %w", err)
	}
	groups, err := m.Groups()
	if err != nil {
		return Users{}, fmt.Errorf("read groups: %w", err)
	}
	secrets, secretErr := m.Secrets() // fails unless the agent is root
	names, member := map[uint32]string{}, map[string][]string{}
	for _, g := range groups {
		names[g.GID] = g.Name
		for _, u := range g.Members {
			member[u] = append(member[u], g.Name)
		}
	}
	slices.SortStableFunc(users, func(a, b account.User) int { return int(int64(a.UID) - int64(b.UID)) })
	out := Users{Users: []User{}}
	for _, a := range users {
		if ok, _ := path.Match(in.Pattern, a.Name); !ok || in.People && (a.UID < 1000 || a.UID > 60000) || in.UID >= 0 && int64(a.UID) != in.UID {
			continue
		}
		if len(out.Users) == maxUsers {
			out.Cut++
			continue
		}
		u := User{
			Name: a.Name, UID: a.UID, GID: a.GID, Group: names[a.GID], Groups: member[a.Name],
			Comment: a.Comment, Home: a.Home, Shell: a.Shell, Password: "unknown",
		}
		if s, ok := secrets[a.Name]; ok && secretErr == nil {
			u.Password, u.Locked = s.Password, s.Locked
			if !s.Expires.IsZero() {
				u.Expires = &s.Expires
			}
		}
		out.Users = append(out.Users, u)
	}
	return out, nil
}

// Which names an account.
type Which struct {
	Name string `json:"name" doc:"the account" required:"true" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
}

// Changed is the answer of methods that change an account.
type Changed struct {
	Name    string  `json:"name" doc:"the account"`
	Changed bool    `json:"changed" doc:"whether anything was done, or would be"`
	UID     *uint32 `json:"uid,omitempty" doc:"its uid; missing if it is not known yet"`
}

// Notice is the part of an answer that warns.
type Notice struct {
	Warning string `json:"warning,omitempty" doc:"a warning if logins may not behave as you expect"`
}

// Warned is the answer of unlock and password.
type Warned struct {
	Changed
	Notice
}

// secret finds an account and its line of shadow(5).
func (m machine) secret(name string) (account.User, account.Secret, error) {
	u, err := m.NeedUser(name)
	if err != nil {
		return u, account.Secret{}, err
	}
	secrets, err := m.Secrets()
	if err != nil {
		return u, account.Secret{}, fmt.Errorf("read passwords: %w", err)
	}
	s, ok := secrets[name]
	if !ok {
		return u, s, call.Errorf(call.Failed, "user %s has no entry in /etc/shadow", name)
	}
	return u, s, nil
}

// PasswordIn is the input of password.
type PasswordIn struct {
	Which
	Hash   string `json:"hash" doc:"a crypt(5) hash, as from openssl passwd -6: SHA-256, SHA-512, bcrypt, scrypt or yescrypt" required:"true" secret:"true" max:"512" pattern:"[$](5|6|7|2[abxy]|y|gy)[$][!-9;-~]{8,}"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

func (m machine) password(ctx context.Context, env *module.Env, in PasswordIn) (Warned, error) {
	u, s, err := m.secret(in.Name)
	if err != nil {
		return Warned{}, err
	}
	out := Warned{Changed: Changed{Name: u.Name, UID: new(u.UID)}}
	hash := in.Hash
	if s.Locked && s.Password == "set" { // Without a hash, "!" only marks an account that never had a password.
		hash = "!" + hash
		out.Warning = "the password stays locked; unlock it with user.unlock"
	}
	if strings.TrimLeft(s.Hash, "!") == in.Hash {
		return out, nil
	}

	if !in.DryRun {
		err = m.setHash(ctx, env, u.Name, hash)
	}
	out.Changed.Changed = err == nil
	return out, err
}

// setHash passes the hash on chpasswd's standard input, because every user can see arguments.
func (m machine) setHash(ctx context.Context, env *module.Env, name, hash string) error {
	return m.Tool(ctx, env, name+":"+hash+"\n", "chpasswd", "--encrypted")
}
