package user

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/place"
	"dominion/module"
)

const dayOne = "1970-01-02" // the expiry date of a locked account; shadow(5) advises against 0

// LockIn is the input of lock and unlock. The client supplies the default of Account, because the steps of older
// schedules and Func's methods mean the password alone.
type LockIn struct {
	Which
	Account bool `json:"account" doc:"true means the whole account; false means only its password, which does not affect ssh keys. If you omit it, the client signs true, but for root and system accounts it is required"`
	DryRun  bool `json:"dry_run" doc:"only show what would change"`
}

// Locked is the answer of lock.
type Locked struct {
	Changed
	Sessions []Session `json:"sessions,omitempty" doc:"with account: the sessions that continue, at most 1000; stop them with process.kill"`
}

func hasExpired(s account.Secret) bool { return !s.Expires.IsZero() && s.Expires.Before(time.Now()) }

// locateSavedExpiry returns the file that has the earlier expiry date of a locked account. It is beside shadow(5), so
// that no other full or read-only file system prevents a lock.
func (m machine) locateSavedExpiry(name string) string {
	return m.Root + "/etc/dominion-expiry." + url.PathEscape(name)
}

func (m machine) lock(ctx context.Context, env *module.Env, in LockIn) (Locked, error) {
	u, s, err := m.secret(in.Name)
	if err != nil {
		return Locked{}, err
	}

	var options []string
	if !s.Locked {
		options = append(options, "--lock")
	}
	if in.Account && !hasExpired(s) {
		options = append(options, "--expiredate="+dayOne)
		if !in.DryRun {
			err = m.saveExpiry(u.Name, s.Expires)
		}
	}
	if err != nil {
		return Locked{}, fmt.Errorf("save the expiry date: %w", err)
	}

	var out Locked
	out.Changed, err = m.runUsermod(ctx, env, u, options, in.DryRun)
	if err != nil || !in.Account {
		return out, err
	}
	if s.IsUnused {
		return out, call.Errorf(call.Failed, "ssh keys may still work, because the line of %s in /etc/passwd does not "+
			"refer to /etc/shadow; run pwconv", u.Name)
	}
	out.Sessions, err = listSessions(ctx, env, u)
	return out, err
}

// saveExpiry removes the file if the date is zero.
func (m machine) saveExpiry(name string, date time.Time) error {
	file := m.locateSavedExpiry(name)
	if !date.IsZero() {
		return place.WriteFile(file, []byte(date.Format(time.DateOnly)+"\n"), place.As{})
	}
	if _, err := os.Lstat(file); err != nil {
		return nil
	}
	return os.Remove(file)
}

// findOwnExpiry returns the date that an expired account has apart from a lock, or "" for never.
func (m machine) findOwnExpiry(name string, s account.Secret) (string, error) {
	if date := s.Expires.Format(time.DateOnly); date > dayOne {
		return date, nil
	}
	text, err := place.ReadFile(m.locateSavedExpiry(name), 100)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// hasPassed takes a result of findOwnExpiry.
func hasPassed(date string) bool { return date != "" && date <= time.Now().UTC().Format(time.DateOnly) }

func (m machine) unlock(ctx context.Context, env *module.Env, in LockIn) (out Warned, _ error) {
	u, s, err := m.secret(in.Name)
	if err != nil {
		return out, err
	}

	var options []string
	hash := strings.TrimLeft(s.Hash, "!")
	if hash != "" { // Each run of usermod removes one "!", and Red Hat's passwd -l writes two.
		options = slices.Repeat([]string{"--unlock"}, len(s.Hash)-len(hash))
	} else if s.Locked && !in.Account {
		return out, call.Errorf(call.Failed, "user %s has no password to unlock; set one first", u.Name)
	}

	if hasExpired(s) && !in.Account {
		out.Warning = "the account stays expired; to unlock it too, use account=true"
	} else if hasExpired(s) {
		date, err := m.findOwnExpiry(u.Name, s)
		if err != nil {
			return out, err
		}
		if hasPassed(date) {
			return out, call.Errorf(call.Failed, "user %s expired on %s; first call user.modify with expires=DATE or "+
				"expires=never", u.Name, date)
		}
		options = append(options, "--expiredate="+date)
	}

	out.Changed, err = m.runUsermod(ctx, env, u, options, in.DryRun)
	if err == nil && in.Account && !in.DryRun {
		err = m.saveExpiry(u.Name, time.Time{})
	}
	return out, err
}

// runUsermod runs usermod once for each option.
func (m machine) runUsermod(
	ctx context.Context, env *module.Env, u account.User, options []string, isDry bool,
) (Changed, error) {
	out := Changed{Name: u.Name, UID: new(u.UID)}
	for _, option := range options {
		if !isDry {
			if err := m.Tool(ctx, env, "", "usermod", option, "--", u.Name); err != nil {
				return out, err
			}
		}
		out.Changed = true
	}
	return out, nil
}
