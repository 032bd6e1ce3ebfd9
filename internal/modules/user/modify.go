package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/modules/prune"
	"dominion/module"
)

// never is the value of expires or inactive that turns the limit off.
const never = "never"

// ModifyIn is the input of modify. Omitted fields stay unchanged.
type ModifyIn struct {
	Which
	NewName   string `json:"new_name" doc:"its new name; its home and its own group keep their names" max:"32" pattern:"[A-Za-z_][A-Za-z0-9_.-]*[$]?"`
	UID       int64  `json:"uid" doc:"its new uid; -1 leaves it unchanged. The files in its home directory get the new uid" default:"-1" min:"-1" max:"4294967294"`
	Shared    bool   `json:"shared" doc:"with uid: allow a uid that another account has"`
	Group     string `json:"group" doc:"its new primary group" max:"256" pattern:"[^-:,[:cntrl:]][^:,[:cntrl:]]*"`
	Comment   string `json:"comment" doc:"full name and other remarks" max:"255" pattern:"[^:\\n]*"`
	NoComment bool   `json:"no_comment" doc:"remove the comment"`
	Home      string `json:"home" doc:"its new home directory" max:"1024" pattern:"/[^:\\n]*"`
	MoveHome  bool   `json:"move_home" doc:"with home: move the content of the old home"`
	Shell     string `json:"shell" doc:"its new login shell" max:"1024" pattern:"/[^:\\n]*"`
	Expires   string `json:"expires" doc:"the day on which the account expires, such as 2027-12-31, or never" pattern:"(never|[0-9]{4}-[0-9]{2}-[0-9]{2})?"`
	Inactive  string `json:"inactive" doc:"number of days after the password expires until the account is locked, or never" pattern:"(never|[0-9]{1,5})?"`
	DryRun    bool   `json:"dry_run" doc:"only show what would change"`
	Force     bool   `json:"force" doc:"accept a shell or a home that is missing"`
}

// checkShell refuses a shell that cannot be run, unless it is meant to prevent logins.
func (m machine) checkShell(shell string, isForced bool) error {
	if shell == "" || isForced || slices.Contains([]string{"nologin", "false"}, filepath.Base(shell)) {
		return nil
	}
	if _, err := exec.LookPath(m.Root + shell); err != nil {
		return call.Errorf(call.Failed, "the shell %s is missing or not executable, so logins would fail; install it "+
			"first, or add force=true", shell)
	}
	return nil
}

func (m machine) modify(ctx context.Context, env *module.Env, in ModifyIn) (Changed, error) {
	u, s, err := m.secret(in.Name)
	if err != nil {
		return Changed{}, err
	}
	out := Changed{Name: u.Name, UID: new(u.UID)}
	if err := cmp.Or(m.mayModify(ctx, env, u, in), m.checkAccess(u, s, in)); err != nil {
		return out, err
	}
	if err := m.checkEarlierMove(u, in); err != nil {
		return out, err
	}
	args, err := m.differing(ctx, env, u, s, in)
	if err != nil || len(args) == 0 {
		return out, err
	}
	if !in.DryRun {
		finishMove := m.beginMove(u, in)
		if err := m.Tool(ctx, env, "", "usermod", append(args, "--", u.Name)...); err != nil {
			return m.afterFailure(u, s, in, err)
		}
		finishMove()
		if in.NewName != "" {
			_ = os.Rename(m.locateSavedExpiry(u.Name), m.locateSavedExpiry(in.NewName)) // Few accounts have one.
		}
		if err := m.moveCrontab(u, in); err != nil {
			return m.afterFailure(u, s, in, err)
		}
	}
	out.Changed = true
	if in.NewName != "" {
		out.Name = in.NewName
	}
	if in.UID >= 0 {
		out.UID = new(uint32(in.UID))
	}
	return out, nil
}

// moveCrontab gives a crontab its account's new name and uid, without which cron ignores it.
func (m machine) moveCrontab(u account.User, in ModifyIn) error {
	for _, spool := range []string{"/var/spool/cron/crontabs", "/var/spool/cron/tabs", "/var/spool/cron"} {
		from, to := filepath.Join(m.Root+spool, u.Name), filepath.Join(m.Root+spool, cmp.Or(in.NewName, u.Name))
		info, err := os.Lstat(from)
		if err != nil || !info.Mode().IsRegular() || in.UID < 0 && from == to {
			continue
		}

		var chownErr error
		if owner(info) == u.UID {
			chownErr = os.Lchown(from, int(in.UID), -1)
		}
		now := time.Now() // cron reads the files again when their directory has changed.
		return errors.Join(chownErr, os.Rename(from, to), os.Chtimes(m.Root+spool, now, now))
	}
	return nil
}

// checkAccess refuses a change that would open a locked account, or would take its ssh keys away with its home.
func (m machine) checkAccess(u account.User, s account.Secret, in ModifyIn) error {
	isLocked := s.Locked && s.Expires.Format(time.DateOnly) == dayOne
	if isLocked && in.Expires != "" && in.Expires != dayOne {
		if date, _ := m.findOwnExpiry(u.Name, s); !hasPassed(date) { // Otherwise unlock asks for this call.
			return call.Errorf(call.Failed, "user %s is locked, and a new date would admit its ssh keys again; first "+
				"call user.unlock", u.Name)
		}
	}

	isNewHome := in.Home != "" && in.Home != u.Home && !in.MoveHome
	if _, err := os.Stat(m.Root + in.Home + "/"); err != nil && isNewHome && m.hasHome(u) && !in.Force {
		return call.Errorf(call.Failed, "%s is no directory, so the user would lose its files and ssh keys; add "+
			"move_home=true, or force=true", in.Home)
	}
	return nil
}

// afterFailure returns the answer of a modify whose usermod failed. usermod changes the account before it
// moves the home.
func (m machine) afterFailure(before account.User, secret account.Secret, in ModifyIn, failure error) (Changed, error) {
	for _, name := range []string{before.Name, in.NewName} {
		if u, s, err := m.secret(name); err == nil && (u != before || s != secret) {
			return Changed{Name: u.Name, Changed: true, UID: new(u.UID)}, fmt.Errorf("the account was changed, "+
				"but: %w", failure)
		}
	}
	return Changed{Name: before.Name, UID: new(before.UID)}, failure
}

// differing returns the arguments of usermod(8) for the fields that differ.
func (m machine) differing(
	ctx context.Context, env *module.Env, u account.User, s account.Secret, in ModifyIn,
) ([]string, error) {
	var args []string
	option := func(name, want, is string) {
		if want != "" && want != is {
			args = append(args, name, want)
		}
	}
	option("--login", in.NewName, u.Name)
	if in.UID >= 0 && uint32(in.UID) != u.UID {
		args = append(args, "--uid", strconv.FormatInt(in.UID, 10))
		if in.Shared {
			args = append(args, "--non-unique")
		}
	}
	if in.Group != "" {
		g, err := m.LookUpGroup(ctx, env, in.Group)
		if err != nil {
			return nil, err
		}
		option("--gid", strconv.FormatUint(uint64(g.GID), 10), strconv.FormatUint(uint64(u.GID), 10))
	}
	option("--comment", in.Comment, u.Comment)
	if in.NoComment && u.Comment != "" {
		args = append(args, "--comment", "")
	}
	option("--home", in.Home, u.Home)
	if in.MoveHome && in.Home != "" && in.Home != u.Home {
		args = append(args, "--move-home")
	}
	option("--shell", in.Shell, u.Shell)
	is := never
	if !s.Expires.IsZero() {
		is = s.Expires.Format(time.DateOnly)
	}
	if in.Expires == never && is != never {
		args = append(args, "--expiredate", "")
	} else {
		option("--expiredate", in.Expires, is)
	}
	is = never
	if s.Inactive >= 0 {
		is = strconv.Itoa(s.Inactive)
	}
	if in.Inactive == never && is != never {
		args = append(args, "--inactive", "-1")
	} else {
		option("--inactive", in.Inactive, is)
	}
	return args, nil
}

// mayModify returns an error if usermod would refuse, so that a dry run does not promise success.
func (m machine) mayModify(ctx context.Context, env *module.Env, u account.User, in ModifyIn) error {
	if in.Comment != "" && in.NoComment {
		return call.Errorf(call.Invalid, "specify either comment or no_comment, not both")
	}
	if in.Expires != "" && in.Expires != never {
		if day, err := time.Parse(time.DateOnly, in.Expires); err != nil || day.Unix() < 0 {
			return call.Errorf(call.Invalid, "expires: %q is not a valid date in 1970 or later", in.Expires)
		}
	}
	if err := m.checkShell(in.Shell, in.Force); err != nil {
		return err
	}
	if err := m.checkMove(ctx, u, in); err != nil {
		return err
	}
	users, err := m.Machine.Users()
	if err != nil {
		return fmt.Errorf("read users: %w", err)
	}
	if in.NewName != "" && in.NewName != u.Name {
		if slices.ContainsFunc(users, func(o account.User) bool { return o.Name == in.NewName }) {
			return call.Errorf(call.Failed, "user %s already exists", in.NewName)
		}
		if err := m.Taken(ctx, env, "passwd", in.NewName); err != nil {
			return err
		}
	}
	i := slices.IndexFunc(users, func(o account.User) bool { return int64(o.UID) == in.UID && o.Name != u.Name })
	if i >= 0 && !in.Shared && int64(u.UID) != in.UID {
		return call.Errorf(call.Failed, "uid %d already belongs to user %s", in.UID, users[i].Name)
	}
	return m.checkNewUID(ctx, u, in)
}

// checkNewUID returns an error if files in the home would keep the old uid. usermod silently skips a home that
// belongs to neither the old nor the new uid.
func (m machine) checkNewUID(ctx context.Context, u account.User, in ModifyIn) error {
	home := cmp.Or(in.Home, u.Home)
	if in.MoveHome {
		home = u.Home
	}
	if in.UID < 0 || in.UID == int64(u.UID) || home == "/" { // System accounts have / in place of a home.
		return nil
	}
	if !m.isForeign(home, u.UID) || !m.isForeign(home, uint32(in.UID)) {
		return nil
	}

	return filepath.WalkDir(m.Root+home+"/", func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Lstat(path); err == nil && owner(info) == u.UID {
			return call.Errorf(call.Failed, "%q would keep the old uid, because %s belongs to another user; "+
				"change the owner of the files to the new uid first", path, home)
		}
		return context.Cause(ctx)
	})
}

// isForeign reports whether a path exists and belongs to another uid.
func (m machine) isForeign(path string, uid uint32) bool {
	info, err := os.Stat(m.Root + path)
	return err == nil && owner(info) != uid
}

// checkMove returns an error if the home cannot be moved. usermod notices that only after it has changed the account,
// which then has lost its files and ssh keys.
func (m machine) checkMove(ctx context.Context, u account.User, in ModifyIn) error {
	from, to := filepath.Clean(m.Root+u.Home), filepath.Clean(m.Root+in.Home)
	isMove := in.MoveHome && in.Home != "" && in.Home != u.Home
	if !isMove {
		return nil
	}
	if _, err := os.Stat(from); err != nil { // usermod would move nothing, and say nothing.
		return call.Errorf(call.Failed, "cannot move the home directory: %v; to change only the account, omit "+
			"move_home=true", err)
	}
	if _, err := os.Lstat(to); err == nil || strings.HasPrefix(to, from+"/") {
		return call.Errorf(call.Failed, "cannot move the home directory to %s: that path already exists or is "+
			"inside the current home", in.Home)
	}
	if err := prune.CheckHome(ctx, m.Machine, u); err != nil {
		return call.Errorf(call.Failed, "%s; to leave the old home where it is, omit move_home=true",
			call.DetailOf(err))
	}
	_, err := os.Stat(filepath.Dir(to))
	return err
}
