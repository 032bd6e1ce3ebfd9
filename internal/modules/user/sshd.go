package user

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/process"
	"dominion/module"
)

// sshdSettings has the values of sshd_config(5) for one account, by their keywords in lower case.
type sshdSettings map[string]string

// ask returns the settings for a connection to port 22 from an unknown address.
func (s server) ask(ctx context.Context, env *module.Env, u account.User) (sshdSettings, error) {
	run := func(args ...string) ([]byte, error) {
		return process.Output(ctx, env, s.program, append(args, s.options...)...)
	}

	// sshd fails if a Match block tests something that the connection lacks.
	connection := "host=,addr=,laddr=,lport=22,user=" + u.Name
	// With -G, which is new in OpenSSH 9.3, sshd needs neither its host keys nor its directory in /run.
	text, err := run("-TG", "-C", "rdomain=,"+connection)
	if err != nil {
		text, err = run("-T", "-C", "rdomain=,"+connection)
	}
	if err != nil {
		// Debian has this directory only while sshd runs. It stays, because sshd may start at any moment.
		_ = os.Mkdir("/run/sshd", 0o755) //nolint:gosec // sshd's own unit gives it this mode.

		text, err = run("-T", "-C", connection) // OpenSSH before 7.7 has no rdomain.
	}
	if err != nil {
		return nil, fmt.Errorf("sshd -T failed: %w", err)
	}

	settings := sshdSettings{}
	for line := range strings.SplitSeq(string(text), "\n") {
		keyword, value := word(line)
		settings[strings.ToLower(keyword)] = value
	}
	return settings, nil
}

// checkAccepted returns an error if sshd's cryptographic policy refuses a key, as that of FIPS mode does Ed25519.
func (s sshdSettings) checkAccepted(k key) error {
	accepted := cmp.Or(s["pubkeyacceptedalgorithms"], s["pubkeyacceptedkeytypes"]) // OpenSSH 8.5 has renamed it.
	if k.isAuthority() {
		accepted = s["casignaturealgorithms"]
	}
	signsWith := func(algorithm string) bool {
		if algorithm == "rsa-sha2-256" || algorithm == "rsa-sha2-512" {
			return k.kind == "ssh-rsa"
		}
		return k.kind == algorithm
	}
	if accepted != "" && !slices.ContainsFunc(strings.Split(accepted, ","), signsWith) {
		return call.Errorf(call.Failed, "sshd would ignore the key, because it does not accept the type %s; use a key "+
			"for one of: %.300s", k.kind, accepted)
	}

	required, _ := strconv.Atoi(s["requiredrsasize"]) // It is new in OpenSSH 9.1.
	if bits := k.countRSABits(); bits > 0 && bits < required {
		return call.Errorf(call.Failed, "sshd would ignore the key, because it has %d bits; use one of at least %d",
			bits, required)
	}
	return nil
}

// checkUsable returns an error if every sshd would ignore a file of keys, and sets the warning if some would. The file
// and its directory may be missing.
func (m machine) checkUsable(ctx context.Context, env *module.Env, r *keyring, path string) error {
	if _, err := os.Stat(filepath.Dir(filepath.Dir(path))); err != nil || r.sshd == nil {
		return err
	}
	gids, err := listGIDs(ctx, env, r.user)
	if err != nil {
		return err
	}

	access := "-r"
	existing, err := filepath.EvalSymlinks(path)
	for err != nil {
		path, access = filepath.Dir(path), "-x"
		existing, err = filepath.EvalSymlinks(path)
	}
	if isDenied(ctx, env, r.user, gids, access, path) {
		return call.Errorf(call.Failed, "sshd would ignore the key, because %s cannot read %s", r.user.Name, path)
	}
	if r.sshd["strictmodes"] == "no" {
		return nil
	}

	home, _ := filepath.EvalSymlinks(r.user.Home) // Without a home, sshd checks all directories.
	for path = existing; ; path = filepath.Dir(path) {
		err := m.checkWriters(r, gids, path)
		if err != nil || path == home || path == "/" {
			return err
		}
	}
}

// listGIDs returns the groups that a login gets, including those of a directory service.
func listGIDs(ctx context.Context, env *module.Env, u account.User) (gids []uint32, _ error) {
	id, err := process.Find("id")
	if err != nil {
		return nil, err
	}
	text, err := process.Output(ctx, env, id, "-G", "--", u.Name)
	for number := range strings.FieldsSeq(string(text)) {
		if gid, err := strconv.ParseUint(number, 10, 32); err == nil {
			gids = append(gids, uint32(gid))
		}
	}
	return gids, err
}

// isDenied tests a path with the account's rights, with which sshd opens the file too. It uses the shell's own test,
// because the program of uutils ignores supplementary groups.
func isDenied(ctx context.Context, env *module.Env, u account.User, gids []uint32, access, path string) bool {
	c := process.Tool(env, "/bin/sh", "-c", `test "$@"`, "sh", access, path)
	c.Credential = &syscall.Credential{Uid: u.UID, Gid: u.GID, Groups: gids}
	_, err := process.System.Output(ctx, c)
	status, _ := process.Status(err)
	return status == 1
}

// checkWriters returns an error if other users can write to a path, which StrictModes forbids.
func (m machine) checkWriters(r *keyring, gids []uint32, path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	st := info.Sys().(*syscall.Stat_t)
	hasOtherOwner := st.Uid != 0 && st.Uid != r.user.UID
	isOpen := hasOtherOwner || st.Mode&syscall.S_IWOTH != 0

	if st.Mode&syscall.S_IWGRP != 0 {
		isLocal, hasOthers := m.describeGroup(st.Gid, r.user)
		isOpen = isOpen || hasOthers || !slices.Contains(gids, st.Gid)
		// Debian's sshd lets a group write if the account is its only member.
		if _, err := os.Stat("/etc/debian_version"); err != nil || !isLocal {
			r.warning = cmp.Or(r.warning, "sshd may ignore the key, because a group can write to "+path)
		}
	}
	if isOpen {
		return call.Errorf(call.Failed, "sshd would ignore the key, because other users can write to %s", path)
	}
	return nil
}

// describeGroup reports whether the machine's files have a group, and whether they give it a member other than u.
func (m machine) describeGroup(gid uint32, u account.User) (isLocal, hasOthers bool) {
	users, _ := m.Users() // Files that cannot be read prove nothing.
	hasOthers = slices.ContainsFunc(users, func(o account.User) bool { return o.GID == gid && o.UID != u.UID })

	groups, _ := m.Groups()
	for _, g := range groups {
		if g.GID == gid {
			isLocal = true
			hasOthers = hasOthers || slices.ContainsFunc(g.Members, func(name string) bool { return name != u.Name })
		}
	}
	return isLocal, hasOthers
}
