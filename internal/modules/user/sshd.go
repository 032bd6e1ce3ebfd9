package user

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/process"
	"dominion/module"
)

// sshdSettings has the values of sshd_config(5) for one account, by their keywords in lower case.
type sshdSettings map[string]string

// askSSHD returns nil if the machine has no sshd, and also a warning if its sshd does not answer.
func (m machine) askSSHD(ctx context.Context, env *module.Env, u account.User) (_ sshdSettings, warning string) {
	sshd, err := process.Find("sshd")
	if err != nil || m.Root != "" {
		return nil, ""
	}

	// With -G, which is new in OpenSSH 9.3, sshd needs neither its host keys nor its directory in /run.
	connection := "host=,addr=,user=" + u.Name
	text, err := process.Output(ctx, env, sshd, "-TG", "-C", connection)
	if err != nil {
		text, err = process.Output(ctx, env, sshd, "-T", "-C", connection)
	}
	if err != nil {
		return nil, fmt.Sprintf("only the default files of keys were used, because sshd -T fails: %v", err)
	}

	settings := sshdSettings{}
	for line := range strings.SplitSeq(string(text), "\n") {
		keyword, value := word(line)
		settings[strings.ToLower(keyword)] = value
	}
	return settings, ""
}

// checkUsable returns an error if sshd would ignore a file of keys. The file and its directory may be missing.
func (m machine) checkUsable(ctx context.Context, env *module.Env, r *keyring, path string) error {
	if _, err := os.Stat(filepath.Dir(filepath.Dir(path))); err != nil || r.sshd == nil {
		return err
	}
	groups, err := m.Groups()
	if err != nil {
		return err
	}

	access := "-r"
	existing, err := filepath.EvalSymlinks(path)
	for err != nil {
		path, access = filepath.Dir(path), "-x"
		existing, err = filepath.EvalSymlinks(path)
	}
	if isDenied(ctx, env, r.user, groups, access, path) {
		return call.Errorf(call.Failed, "sshd would ignore the key, because %s cannot read %s", r.user.Name, path)
	}
	if r.sshd["strictmodes"] == "no" {
		return nil
	}

	home, _ := filepath.EvalSymlinks(r.user.Home) // Without a home, sshd checks all directories.
	for path = existing; ; path = filepath.Dir(path) {
		info, err := os.Stat(path)
		if err == nil && isOpenToOthers(info, r.user, groups) {
			err = call.Errorf(call.Failed, "sshd would ignore the key, because other users can write to %s", path)
		}
		if err != nil || path == home || path == "/" {
			return err
		}
	}
}

// isDenied runs test(1) with the account's rights, with which sshd opens the file too.
func isDenied(ctx context.Context, env *module.Env, u account.User, groups []account.Group, args ...string) bool {
	c := process.Tool(env, "/usr/bin/test", args...)
	c.Credential = &syscall.Credential{Uid: u.UID, Gid: u.GID}
	for _, g := range groups {
		if slices.Contains(g.Members, u.Name) {
			c.Credential.Groups = append(c.Credential.Groups, g.GID)
		}
	}
	_, err := process.System.Output(ctx, c)
	status, _ := process.Status(err)
	return status == 1
}

// isOpenToOthers is the rule of StrictModes. Debian's sshd lets a group write if the account is its only member.
func isOpenToOthers(info fs.FileInfo, u account.User, groups []account.Group) bool {
	st := info.Sys().(*syscall.Stat_t)
	isOwnGroup := slices.ContainsFunc(groups, func(g account.Group) bool {
		return g.GID == st.Gid && g.Name == u.Name && (g.Members == nil || slices.Equal(g.Members, []string{u.Name}))
	})
	forbidden := fs.FileMode(0o022)
	if _, err := os.Stat("/etc/debian_version"); err == nil && isOwnGroup {
		forbidden = 0o002
	}
	return st.Uid != 0 && st.Uid != u.UID || info.Mode()&forbidden != 0
}
