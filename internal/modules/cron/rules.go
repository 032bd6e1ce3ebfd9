package cron

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"dominion/internal/text/lazyregexp"
)

// A dialect selects the rules of one cron implementation.
type dialect struct {
	debian bool // false: cronie
}

const debianSpool = "/var/spool/cron/crontabs"

// daemons are the programs that read tables.
var daemons = []string{"/usr/sbin/cron", "/usr/sbin/crond", "/usr/bin/crond", "/lib/systemd/system-generators/systemd-crontab-generator"}

var (
	plainName    = lazyregexp.New(`^[A-Za-z0-9_-]+$`)                            // Debian accepts no other names
	backupTable  = lazyregexp.New(`^#|(~|\.rpm(save|orig|new))$`)                // cronie skips these
	backupScript = lazyregexp.New(`(~|,v?|\.(rpm(save|orig|new)|swp|cfsaved))$`) // Fedora's run-parts skips these

	errName   = errors.New("the file name may contain only letters, digits, hyphens and underscores")
	errBackup = errors.New("the file name looks like that of a backup file")
)

func (l *lister) uid(ctx context.Context, user string) (int, error) {
	uid, ok := l.uids[user]
	if !ok {
		if uid, ok = l.findUser(ctx, l.env, user); !ok {
			uid = -1
		}
		l.uids[user] = uid
	}
	if uid < 0 {
		return 0, fmt.Errorf("unknown user %.64q", user)
	}
	return uid, nil
}

// checkUser returns an error if cron runs no jobs as this user.
func (l *lister) checkUser(ctx context.Context, user string) error {
	if end := l.shadow[user].Expires; end.Unix() > 0 && end.Before(time.Now()) {
		return fmt.Errorf("the account %s has expired, so %w", user, errNever)
	}
	_, err := l.uid(ctx, user)
	return err
}

// stat describes a directory entry and its target, which must be a regular file.
func (l *lister) stat(file string) (entry, target syscall.Stat_t, err error) {
	file = filepath.Join(l.root, file)
	if err = syscall.Lstat(file, &entry); err != nil {
		return entry, target, err
	}
	switch err = syscall.Stat(file, &target); {
	case errors.Is(err, fs.ErrNotExist):
		err = errors.New("it is a link to a missing file")
	case err == nil && target.Mode&syscall.S_IFMT != syscall.S_IFREG:
		err = errors.New("it is not a regular file")
	}
	return entry, target, err
}

// checkTable returns an error if cron ignores a table. user is empty for the system's tables.
func (l *lister) checkTable(ctx context.Context, file, user string) error {
	entry, st, err := l.stat(file)
	owner, system := l.admin, user == ""
	if err == nil && !system {
		owner, err = l.uid(ctx, user)
	}
	name, mode, link := filepath.Base(file), st.Mode&0o7777, entry.Mode&syscall.S_IFMT == syscall.S_IFLNK
	switch {
	case err != nil:
		return err
	case l.debian && system && !plainName().MatchString(name):
		return errName
	case !l.debian && backupTable().MatchString(name):
		return errBackup
	case l.debian && !system && filepath.Dir(file) != debianSpool:
		return errors.New("it is not in " + debianSpool)
	case l.debian && link && (!system || int(entry.Uid) != l.admin):
		return errors.New("it is a symbolic link, which is allowed only for a system crontab and must be owned by root")
	case int(st.Uid) != owner && int(st.Uid) != l.admin:
		return fmt.Errorf("it has the wrong owner (uid %d)", st.Uid)
	case st.Nlink != 1 && (l.debian || !system):
		return errors.New("it has several hard links")
	case mode&0o022 != 0:
		return fmt.Errorf("it is writable by group or others (mode %04o)", mode)
	case l.debian && !system && mode != 0o600:
		return fmt.Errorf("its mode is %04o, not 0600", mode)
	case !l.debian && (mode&0o7111 != 0 || mode&0o400 == 0):
		return fmt.Errorf("its mode is %04o, not 0644 or 0600", mode)
	}
	return nil
}

// checkScript returns an error if run-parts(8) skips a file.
func (l *lister) checkScript(ctx context.Context, file string) error {
	dir, name := filepath.Split(file)
	lists := func(list string) bool {
		text, _ := l.read(ctx, dir+list) // most machines have none
		return slices.Contains(strings.Split(text, "\n"), name)
	}
	debian := l.has("/etc/debian_version") // its run-parts has these rules under cronie too
	_, st, err := l.stat(file)
	switch {
	case err != nil:
	case debian && !plainName().MatchString(name):
		err = errName
	case name == "jobs.deny" || name == "jobs.allow":
		return os.ErrNotExist // neither a job nor a problem
	case backupScript().MatchString(name):
		err = errBackup
	case st.Mode&0o111 == 0:
		err = errors.New("it is not executable")
	case !debian && (lists("jobs.deny") || l.has(dir+"jobs.allow") && !lists("jobs.allow")):
		err = errors.New("jobs.deny or jobs.allow excludes it")
	default:
		return nil
	}
	return fmt.Errorf("%w; run-parts skips it", err)
}
