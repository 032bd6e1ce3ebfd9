package ssh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"
	"syscall"
)

// Invoker is the administrator who has started this program with sudo. The keys, known hosts and configuration for
// the machines are usually hers, and not root's.
type Invoker struct {
	name     string
	ids      syscall.Credential
	env      []string
	hasAgent bool // sudo has passed on the socket of an ssh agent.
}

// InvokerOf returns the user that sudo names in the environment, or nil if this is no run under sudo.
func InvokerOf(getenv func(string) string) *Invoker {
	uid, noUID := strconv.ParseUint(getenv("SUDO_UID"), 10, 32)
	gid, noGID := strconv.ParseUint(getenv("SUDO_GID"), 10, 32)
	if os.Geteuid() != 0 || noUID != nil || noGID != nil || uid == 0 {
		return nil
	}
	name, home := cmp.Or(getenv("SUDO_USER"), getenv("SUDO_UID")), getenv("SUDO_HOME")
	as := &Invoker{name: name, hasAgent: getenv("SSH_AUTH_SOCK") != ""}
	as.ids.Uid, as.ids.Gid = uint32(uid), uint32(gid)
	// A static program does not see the users of a directory service. ssh does, and finds their home by itself.
	if u, err := user.LookupId(getenv("SUDO_UID")); err == nil {
		home = u.HomeDir
		groups, _ := u.GroupIds() // The primary group is enough for the user's own files.
		for _, group := range groups {
			if n, err := strconv.ParseUint(group, 10, 32); err == nil {
				as.ids.Groups = append(as.ids.Groups, uint32(n))
			}
		}
	}
	as.env = []string{"USER=" + name, "LOGNAME=" + name, "HOME=" + cmp.Or(home, "/")}
	return as
}

// login returns a session, or nil and the reason. Under sudo it tries root and the invoker. Root comes first until
// the invoker has done better, so that a large fleet does not see a failed login on every machine.
func (in *Installer) login(ctx context.Context, m Machine) (*session, Result) {
	if in.Invoker == nil {
		s, r, _ := in.loginAs(ctx, m, nil) // The result has the error's text.
		return s, r
	}
	users := []*Invoker{nil, in.Invoker}
	if in.invokerFirst.Load() {
		users = []*Invoker{in.Invoker, nil}
	}
	failures := map[*Invoker]error{}
	var last Result
	for _, as := range users {
		s, r, err := in.loginAs(ctx, m, as)
		r.NewHostKey = r.NewHostKey || last.NewHostKey
		if s != nil && as != nil {
			in.invokerFirst.Store(true)
		}
		// One user's doubt about the host is not dispelled by another user who knows less.
		doubted := errors.Is(err, errChangedKey) || errors.Is(err, errRevokedKey)
		if s != nil || doubted || ctx.Err() != nil {
			return s, r
		}
		last, failures[as] = r, err
	}
	if own, root := failures[in.Invoker].Error(), failures[nil].Error(); own != root {
		root, _, _ = strings.Cut(root, ";") // The advice that counts is the one for the invoker.
		last.Reason = fmt.Sprintf("as root: %s; as %s: %s", root, in.Invoker.name, own)
	}
	if errors.Is(failures[in.Invoker], errRefused) && !in.Invoker.hasAgent {
		last.Reason += "; sudo hides your ssh agent, unless you use sudo --preserve-env=SSH_AUTH_SOCK"
	}
	return nil, last
}
