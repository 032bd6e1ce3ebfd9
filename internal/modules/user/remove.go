package user

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/modules/prune"
	"dominion/module"
)

// RemoveIn is the input of remove.
type RemoveIn struct {
	Which
	Home   bool `json:"home" doc:"remove its home directory and mail too"`
	Force  bool `json:"force" doc:"remove the account even if the user is logged in, and the home directory even if the user does not own it"`
	DryRun bool `json:"dry_run" doc:"only show what would change"`
}

// Removed is the answer of remove.
type Removed struct {
	Changed
	Home string `json:"home,omitempty" doc:"with home: the directory that was removed, or would be"`
}

func (m machine) remove(ctx context.Context, env *module.Env, in RemoveIn) (Removed, error) {
	out := Removed{Changed: Changed{Name: in.Name}}
	u, ok, err := m.FindUser(in.Name)
	if err == nil && !ok {
		err = m.Taken(ctx, env, "passwd", in.Name)
	}
	if err != nil || !ok {
		return out, err
	}
	out.UID = new(u.UID)
	if u.UID == 0 {
		return out, call.Errorf(call.Failed, "cannot remove user %s, because it has uid 0", u.Name)
	}

	if in.Home && m.hasHome(u) {
		err := prune.CheckHome(ctx, m.Machine, u)
		if err == nil && !in.Force && m.isForeign(u.Home, u.UID) {
			err = fmt.Errorf("%s belongs to another user", u.Home)
		}
		if _, notLink := os.Readlink(m.LocateHome(u)); err == nil && notLink == nil {
			err = fmt.Errorf("%s is a symbolic link", u.Home)
		}
		if err != nil {
			return out, call.Errorf(call.Failed, "%s; to remove only the account, omit home=true", call.DetailOf(err))
		}
		out.Home = u.Home
	}
	if in.DryRun {
		out.Changed.Changed = true
		return out, nil
	}

	err = m.runUserdel(ctx, env, u, in)
	if _, isThere, findErr := m.FindUser(u.Name); findErr != nil || isThere {
		return out, cmp.Or(err, findErr)
	}
	out.Changed.Changed = true
	_ = os.Remove(m.locateSavedExpiry(u.Name)) // Few accounts have one.
	if err != nil {                            // userdel removes the account before the home.
		return out, fmt.Errorf("the account was removed, but: %w", err)
	}
	return out, nil
}

func (m machine) hasHome(u account.User) bool {
	_, err := os.Stat(m.LocateHome(u))
	return err == nil
}

func (m machine) runUserdel(ctx context.Context, env *module.Env, u account.User, in RemoveIn) error {
	var args []string
	if in.Home {
		args = append(args, "--remove")
	}
	if in.Force {
		args = append(args, "--force")
	}
	err := m.Tool(ctx, env, "", "userdel", append(args, "--", u.Name)...)
	if err == nil && in.Home && m.hasHome(u) {
		return fmt.Errorf("userdel has left %s", u.Home)
	}
	return err
}
