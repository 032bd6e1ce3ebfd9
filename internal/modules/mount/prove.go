package mount

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/sys/mountinfo"
	"dominion/internal/sys/process"
	"dominion/module"
)

var (
	// networkTypes are those that systemd mounts after the network is up. Their failure does not stop a boot.
	networkTypes = strings.Fields(`afs ceph cifs davfs gfs gfs2 glusterfs lustre ncp ncpfs nfs nfs4 ocfs2 orangefs pvfs2
		smb3 smbfs sshfs`)
	// vitalPoints hold the system or the agent's state, which another file system would hide.
	vitalPoints = strings.Fields(`/ /bin /etc /etc/dominion /etc/ssh /etc/systemd /lib /lib64 /sbin /usr /usr/bin /usr/lib
		/usr/lib/systemd /usr/lib64 /usr/libexec /usr/sbin /usr/share /var /var/lib /var/lib/dominion`)
	// otherDrivers maps the type of a device to another type that can mount it.
	otherDrivers = map[string]string{"ext2": "ext4", "ext3": "ext4", "vfat": "msdos", "ntfs": "ntfs3", "udf": "iso9660"}
)

// canStopBoot reports whether systemd waits for an entry before it starts any service.
func (e Entry) canStopBoot() bool {
	has := func(option string) bool { return slices.Contains(splitOptions(e.Options), option) }
	isOptional := has("nofail") || has("x-systemd.automount") || has("noauto") && !has("auto")
	isRemote := has("_netdev") || slices.Contains(networkTypes, strings.TrimPrefix(e.Type, "fuse."))
	return !isOptional && !isRemote
}

// A proof finds out whether the next boot can mount an entry. It attaches no file system.
type proof struct {
	Entry
	env     *module.Env
	isDry   bool
	current *mountinfo.Mount // current is the entry's source on its mount point, or nil if it is not mounted there.
	known   []string         // known has the options with which the source is mounted, or is in fstab.
}

// proveEntry returns an error if the machine may not boot with an entry. fstab is the file's old content.
func proveEntry(ctx context.Context, env *module.Env, in addIn, fstab []byte) error {
	points, err := mountinfo.ReadPoints()
	if err != nil {
		return err
	}
	p := proof{Entry: in.Entry, env: env, isDry: in.DryRun}
	p.Path = points.Resolve(p.Path)
	there, err := present(p.Path)
	if err != nil {
		return err
	}
	if there != nil && (sameSource(there.Source, p.Source) || hasTag(ctx, there, p.Source)) {
		p.current = there
		p.known = splitOptions(there.Super)
	}
	isListed := false
	for line := range bytes.Lines(fstab) {
		if old, ok := parseEntry(string(line)); ok && old.same(p.Entry, points) && sameSource(old.Source, p.Source) {
			isListed = true
			p.known = append(p.known, splitOptions(old.Options)...)
		}
	}

	hasLibraries, _ := path.Match("/usr/lib/*-linux-*", p.Path) // The pattern is valid.
	isVital := hasLibraries || slices.Contains(vitalPoints, p.Path)
	if isVital && p.current == nil && !isListed {
		return call.Errorf(call.Failed, "the machine needs the files in %s to start, and %s would hide them; mount it "+
			"there first", p.Path, p.Source)
	}
	if !isVital && !p.canStopBoot() {
		return nil
	}
	advice := "correct it, or add the option nofail, as for a disk that comes later"
	if isVital {
		advice = "correct it"
	}
	if err := p.check(ctx); err != nil {
		return call.Errorf(call.Failed, "the entry could stop the next boot: %s; %s", call.DetailOf(err), advice)
	}
	return nil
}

func (p *proof) check(ctx context.Context) error {
	for _, option := range splitOptions(p.Options) {
		if unit, ok := strings.CutPrefix(option, "x-systemd.requires="); ok && !strings.HasPrefix(unit, "/") {
			if _, err := p.ask(ctx, "systemctl", "cat", "--", unit); err != nil {
				return err
			}
		}
	}

	o := parseOptions(p.Options)
	isEarlyPoint := slices.Contains([]string{"/", "/dev", "/dev/pts", "/dev/shm", "/proc", "/run", "/sys"}, p.Path)
	if o.flags&unix.MS_REMOUNT != 0 && !isEarlyPoint {
		return errors.New("at boot there is nothing to remount")
	}
	if o.flags&unix.MS_BIND != 0 {
		source, err := os.Stat(p.Source)
		if err != nil {
			return err
		}
		return p.checkPoint(source.IsDir())
	}
	if p.Type == "swap" {
		return p.findDevice(ctx)
	}
	if err := p.checkPoint(true); err != nil {
		return err
	}

	if hasHelper(p.Type) {
		if p.current == nil {
			return fmt.Errorf("only the program mount.%s can check it, so it must be mounted first", p.Type)
		}
		return p.checkKnown(o.data)
	}
	return p.askKernel(ctx, o.data)
}

// checkPoint checks the kind of the mount point. systemd creates a missing directory.
func (p *proof) checkPoint(needsDirectory bool) error {
	info, err := os.Stat(p.Path)
	if errors.Is(err, fs.ErrNotExist) && needsDirectory {
		return nil
	}
	if err == nil && info.IsDir() != needsDirectory {
		return fmt.Errorf("only one of the source and %s is a directory", p.Path)
	}
	return err
}

func (p *proof) ask(ctx context.Context, name string, args ...string) (string, error) {
	program, err := process.Find(name)
	if err != nil {
		return "", err
	}
	out, err := process.Output(ctx, p.env, program, args...)
	return strings.TrimSpace(string(out)), err
}

// findDevice replaces the source by its device or image file, and the type by the one that fits its content.
func (p *proof) findDevice(ctx context.Context) (err error) {
	if isTagSource(p.Source) {
		if p.Source, err = p.ask(ctx, "findfs", p.Source); err != nil {
			return err
		}
	}
	if _, err := os.Stat(p.Source); err != nil {
		return err
	}
	found, err := p.ask(ctx, "blkid", "-p", "-o", "value", "-s", "TYPE", "--", p.Source)
	if found == "" {
		return errors.Join(fmt.Errorf("no file system found on %s", p.Source), err)
	}

	if p.Type == "auto" || slices.Contains(strings.Split(p.Type, ","), found) {
		p.Type = found
	} else if p.Type != otherDrivers[found] {
		return fmt.Errorf("%s has the type %s, not %s", p.Source, found, p.Type)
	}
	return nil
}

// checkKnown accepts the options that are in use, where nothing can judge others.
func (p *proof) checkKnown(options []string) error {
	for _, option := range options {
		if !slices.Contains(p.known, option) {
			name, _, _ := strings.Cut(option, "=")
			return fmt.Errorf("the option %s cannot be checked, unless %s is mounted with it first", name, p.Path)
		}
	}
	return nil
}

// askKernel lets the kernel parse the options. Except in a dry run, it also opens the file system if that is safe.
func (p *proof) askKernel(ctx context.Context, options []string) error {
	settings := slices.Clone(options)
	hasDevice := isTagSource(p.Source) || strings.HasPrefix(p.Source, "/dev/") || !isWithoutDevice(p.Type)
	if hasDevice {
		if err := p.findDevice(ctx); err != nil {
			return err
		}
		settings = append(settings, "ro")
		if p.Type == "btrfs" {
			settings = append(settings, "rescue=nologreplay")
		}
	}
	fd, err := unix.Fsopen(p.Type, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("the kernel does not offer the type %s: %w", p.Type, err)
	}
	defer unix.Close(fd) //nolint:errcheck // Nothing was written.

	for _, option := range append(settings, "source="+p.Source) {
		if name, err := p.setOption(ctx, fd, option); err != nil {
			return fmt.Errorf("%s rejects the option %s or its value", p.Type, name)
		}
	}

	if p.isSafeToOpen(hasDevice) {
		if p.isDry {
			return nil
		}
		err := unix.FsconfigCreate(fd)
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EBUSY) { // A busy device is mounted for writing.
			return fmt.Errorf("the kernel cannot mount it (%w), and dmesg may say why", err)
		}
	}

	// An older driver accepts every option, and reads them only when it opens the file system.
	if acceptsAnyOption(p.Type) {
		return p.checkKnown(options)
	}
	return p.checkKnown(listUnjudged(p.Type, options))
}

// listUnjudged returns the options whose values a driver judges only when it opens the file system.
func listUnjudged(kind string, options []string) []string {
	const (
		// XFS checks these against each other, and against the file system's geometry.
		lateInXFS = "allocsize logbsize logbufs logdev noalign norecovery rtdev sunit swidth"
		usual     = "logbufs=8 logbsize=32k logbsize=256k"
	)
	return slices.DeleteFunc(slices.Clone(options), func(option string) bool {
		name, _, _ := strings.Cut(option, "=")
		isLate := kind == "xfs" && slices.Contains(strings.Fields(lateInXFS), name)
		return !isLate || slices.Contains(strings.Fields(usual), option)
	})
}

// isSafeToOpen reports whether opening the file system disturbs nobody. Even a read-only mount replays a journal, and
// another host may still use the disk.
func (p *proof) isSafeToOpen(hasDevice bool) bool {
	switch {
	case !hasDevice: // It would change the cgroups, or an overlay, that are in use.
		return p.current == nil && !strings.HasPrefix(p.Type, "cgroup")
	case isFile(p.Source): // An image needs a loop device.
		return false
	case p.Type == "ext3" || p.Type == "ext4":
		return hasCleanJournal(p.Source)
	}
	return p.Type == "btrfs" || p.Type == "vfat"
}

// hasCleanJournal reads the superblock of ext4, which has the feature needs_recovery while any host has it mounted.
func hasCleanJournal(device string) bool {
	const featuresOffset, needsRecovery = 1024 + 0x60, 4
	f, err := os.Open(device)
	if err != nil {
		return false
	}
	defer f.Close()

	var features [1]byte
	_, err = f.ReadAt(features[:], featuresOffset)
	return err == nil && features[0]&needsRecovery == 0
}

// setOption passes an option as mount(8) would, and returns its name.
func (p *proof) setOption(ctx context.Context, fd int, option string) (string, error) {
	name, value, hasValue := strings.Cut(option, "=")
	if !hasValue {
		return name, unix.FsconfigSetFlag(fd, name)
	}
	switch name {
	case "uid":
		if u, err := (account.Machine{}).LookUpUser(ctx, p.env, value); err == nil {
			value = fmt.Sprint(u.UID)
		}
	case "gid":
		if g, err := (account.Machine{}).LookUpGroup(ctx, p.env, value); err == nil {
			value = fmt.Sprint(g.GID)
		}
	}
	return name, unix.FsconfigSetString(fd, name, strings.Trim(value, `"`))
}

// acceptsAnyOption loads a type's driver, and offers it an option that does not exist.
func acceptsAnyOption(kind string) bool {
	fd, err := unix.Fsopen(kind, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return false
	}
	defer unix.Close(fd) //nolint:errcheck // Nothing was written.
	return unix.FsconfigSetFlag(fd, "no-such-option") == nil
}

// isWithoutDevice reports whether the kernel has a type that needs no device, such as tmpfs.
func isWithoutDevice(kind string) bool {
	acceptsAnyOption(kind) // The list has only the drivers that are loaded.
	types, _ := os.ReadFile("/proc/filesystems")
	return bytes.Contains(types, []byte("nodev\t"+kind+"\n"))
}
