// Package mount is the module for mounts and /etc/fstab.
//
// It calls mount(2) on a directory that package place holds open, so nobody can swap the directory. It
// runs mount(8) instead for loop devices, for sources that need a lookup, such as UUID=…, and for types
// such as nfs whose helper program has its own options. mount(8) takes a path, so it only runs if no other
// user can change that path. Unmounting always uses umount2(2). Direct mounts are missing from libmount's
// /run/mount/utab, which matters only to options of user space; those go through mount(8).
package mount

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/modules/service"
	"dominion/internal/sys/mountinfo"
	"dominion/internal/sys/place"
	"dominion/internal/sys/process"
	"dominion/module"
)

// Limits of an answer.
const (
	maxMounts = 2000
	maxAnswer = 700 << 10
)

// Module is the module's method table.
var Module = module.Module{
	Name: "mount",
	Doc: "Manages mounts and the entries of /etc/fstab. The agent runs the program mount for types that need a " +
		"helper (nfs, cifs), for sources such as UUID=…, for image files, and for options such as rshared or " +
		"X-mount.mkdir. It mounts everything else directly, by a system call. Under systemd, the agent runs " +
		"daemon-reload after it has changed fstab. An entry of fstab is identified by its mount point, or for " +
		"swap space by its source. Different spellings of a mount point mean the same entry: /srv, /srv/ and " +
		"//srv/. are equal, and so is a symbolic link to /srv that belongs to root. Mount options are treated as " +
		"secret, because they can contain a password. The agent passes the option password= of cifs to the " +
		"program mount in the environment. It passes all other options as arguments, which local users can see. " +
		"So put any other secret into a file, as with the option secretfile= of ceph.",
	Methods: []module.Method{
		module.Func("list", "Lists the mounts.", module.Read, list, module.MethodOptions{}),
		module.Func("mount", "Mounts a file system.", module.Change, system.mount, module.MethodOptions{}),
		module.Func("umount", "Unmounts a file system.", module.Change, umount, module.MethodOptions{}),
		module.Func("fstab", "Lists the entries of fstab.", module.Read, system.list, module.MethodOptions{}),
		module.Func("fstab_add",
			"Adds an entry to fstab, or replaces the one for the same directory. It refuses an entry that could stop "+
				"the next boot.",
			module.Change, system.add, module.MethodOptions{}),
		module.Func("fstab_remove", "Removes an entry from fstab.", module.Change, system.remove, module.MethodOptions{}),
	},
}

// machine locates fstab. Tests use their own file.
type machine struct {
	fstab         string
	daemonReload  func(context.Context) (bool, error) // nil: systemd is not told of changes
	provesEntries bool                                // provesEntries is set if the machine boots with this file.
}

var system = machine{fstab: "/etc/fstab", daemonReload: service.DaemonReload, provesEntries: true}

type listIn struct {
	Type  string `json:"type" doc:"only file systems of this type" max:"64"`
	Match string `json:"match" doc:"only mount points that match this glob; * does not match a slash" max:"4095"`
}

// List is the answer of list.
type List struct {
	Mounts []Mount `json:"mounts" doc:"the mounts, in the order in which they were mounted; if two share a mount point, the later one hides the earlier one"`
	More   bool    `json:"more,omitempty" doc:"true if the list is incomplete, because the result would have been too large"`
}

// Mount is one mount.
type Mount struct {
	Path    string `json:"path" doc:"mount point"`
	Source  string `json:"source" doc:"the source"`
	Type    string `json:"type" doc:"type of the file system"`
	Options string `json:"options" doc:"options of the mount"`
	Super   string `json:"super" doc:"options of the file system"`
	Root    string `json:"root,omitempty" doc:"the mounted directory of the file system, if that is not its root"`
}

func list(_ context.Context, _ *module.Env, in listIn) (List, error) {
	if _, err := path.Match(in.Match, ""); err != nil {
		return List{}, call.Errorf(call.Invalid, "match %.100q: %v", in.Match, err)
	}
	mounts, err := mountinfo.Read()
	if err != nil {
		return List{}, err
	}
	out := List{Mounts: []Mount{}}
	size := 0
	for _, m := range mounts {
		if ok, _ := path.Match(clean(in.Match), m.Point); in.Match != "" && !ok || in.Type != "" && in.Type != m.Type {
			continue
		}
		e := Mount{text(m.Point), text(m.Source), text(m.Type), text(m.Options), text(m.Super), ""}
		if m.Root != "/" {
			e.Root = text(m.Root)
		}
		size += 200 + 6*(len(e.Path)+len(e.Source)+len(e.Type)+len(e.Options)+len(e.Super)+len(e.Root))
		if len(out.Mounts) == maxMounts || size > maxAnswer {
			out.More = true
			break
		}
		out.Mounts = append(out.Mounts, e)
	}
	return out, nil
}

func text(s string) string { return strings.ToValidUTF8(s, "\ufffd") }

type mountIn struct {
	Path    string `json:"path" doc:"absolute path of the directory; it must exist, except with the option X-mount.mkdir" required:"true" max:"4095"`
	Source  string `json:"source" doc:"a device, UUID=…, server:/directory, or a directory with the option bind; default: from fstab" max:"4095"`
	Type    string `json:"type" doc:"type of the file system; default: detected by the program mount" pattern:"[A-Za-z0-9_.-]*" max:"64"`
	Options string `json:"options" doc:"options, separated by commas, as in fstab" secret:"true" max:"4000"`
	DryRun  bool   `json:"dry_run" doc:"only show what would change"`
}

// Changed is the answer of mount and umount.
type Changed struct {
	Changed bool   `json:"changed" doc:"whether anything was changed, or would be"`
	How     string `json:"how,omitempty" doc:"how it is mounted: kernel for a direct system call, or else the name of the program that the agent runs"`

	Unchecked string `json:"unchecked,omitempty" doc:"only in mount.mount, if the file system was already mounted: options that the mount table does not confirm"`
}

func (s machine) mount(ctx context.Context, env *module.Env, in mountIn) (Changed, error) {
	o, err := s.prepare(&in)
	if err != nil {
		return Changed{}, err
	}
	p, below, err := findPoint(in.Path, o.mkdir)
	if err != nil {
		return Changed{}, err
	}
	defer p.Close()
	point := path.Join(p.Path(), below)
	there, err := present(point)
	if err != nil {
		return Changed{}, err
	}

	remounts := o.flags&unix.MS_REMOUNT != 0
	switch {
	case there == nil && remounts:
		return Changed{}, call.Errorf(call.Failed, "nothing is mounted on %s", point)
	case remounts:
		keepFlags(there, &in, &o)
	case there != nil:
		return checkExisting(ctx, p, there, in, o)
	case !o.mkdir:
		if _, err := p.Lstat(); err != nil {
			return Changed{}, err
		}
	}

	program, err := helper(in, o)
	if err != nil {
		return Changed{}, err
	}
	out := Changed{Changed: true, How: cmp.Or(program, "kernel")}
	if in.DryRun {
		if remounts {
			unchecked, conflict := compareOptions(there, o)
			out.Changed = conflict != nil || unchecked != ""
		}
		return out, nil
	}

	if program != "" {
		err = byProgram(ctx, env, p, point, program, in)
	} else {
		err = byKernel(p, in, o)
	}
	if err != nil {
		return Changed{How: program}, err
	}
	return confirmMount(point, there, in, o, out)
}

// confirmMount completes the answer from the mount table. before is nil unless this was a remount.
func confirmMount(point string, before *mountinfo.Mount, in mountIn, o options, out Changed) (Changed, error) {
	now, err := present(point)
	switch {
	case err != nil:
	case now == nil && slices.Contains(o.data, "bg"): // mount.nfs keeps trying.
	case now == nil:
		out.Changed = false
		err = call.Errorf(call.Failed,
			"nothing was mounted on %s; because of nofail, mount(8) ignored that %s is missing", point, in.Source)
	case before != nil: // A remount silently ignores some options.
		out.Changed = *now != *before
		out.Unchecked, err = compareOptions(now, o)
	case !hasFlags(now, o): // The program mount falls back to ro.
		err = call.Errorf(call.Failed, "%s is now mounted, but with the options %s", point, now.Options)
	}
	return out, err
}

// prepare corrects the input's spelling, completes it from fstab, and parses its options.
func (s machine) prepare(in *mountIn) (options, error) {
	if strings.ContainsAny(in.Source+in.Options, "\x00\n") {
		return options{}, call.Errorf(call.Invalid, "the source and the options must not contain a NUL byte or a "+
			"newline")
	}
	if err := normalise(&in.Source, &in.Type, &in.Options); err != nil {
		return options{}, err
	}
	// In fstab such options are ignored, as mount(8) does.
	if o := parseOptions(in.Options); o.flags&unix.MS_BIND != 0 && len(o.data) > 0 {
		return o, call.Errorf(call.Invalid, "option %.60q cannot be combined with bind", masked(o.data[0]))
	}
	isComplete := in.Source == "" || slices.Contains(splitOptions(in.Options), "defaults")
	if in.Source == "" {
		if err := s.complete(in); err != nil {
			return options{}, err
		}
	}

	o := parseOptions(in.Options)
	if o.flags&unix.MS_BIND != 0 {
		o.data = nil
	} else if isComplete {
		o.decided |= restrictions
		if o.flags&unix.MS_REMOUNT != 0 && !slices.Contains(o.data, "noac") { // In NFS, noac implies sync.
			o.decided |= superFlags | unix.MS_NOSYMFOLLOW
		}
	}
	return o, nil
}

// findPoint finds a mount point. With mkdir, directories on the way may be missing: p is then the first of
// them, and below is the rest of the path.
func findPoint(name string, mkdir bool) (p *place.Place, below string, err error) {
	for {
		p, err = place.Follow(name)
		if !mkdir || !errors.Is(err, fs.ErrNotExist) || name == "/" {
			return p, below, err
		}
		name = path.Clean(name)
		name, below = path.Dir(name), path.Join(path.Base(name), below)
	}
}

// present returns the mount that is visible on a directory, or nil. A later mount on a directory above hides it.
func present(point string) (*mountinfo.Mount, error) {
	mounts, err := mountinfo.Read()
	slices.SortStableFunc(mounts, func(a, b mountinfo.Mount) int { return len(a.Point) - len(b.Point) })

	var top *mountinfo.Mount
	for _, m := range mounts {
		// This skips the root directory, unless it is the point. A chroot need not have a mount there.
		isOnPath := strings.HasPrefix(point+"/", m.Point+"/")
		if isOnPath && (top == nil || m.Parent == top.ID) {
			top = &m
		}
	}
	if top == nil || top.Point != point {
		return nil, err
	}
	return top, nil
}

// checkExisting returns a conflict unless the mount that is there is the requested one.
func checkExisting(
	ctx context.Context, p *place.Place, there *mountinfo.Mount, in mountIn, o options,
) (Changed, error) {
	switch {
	case o.flags&unix.MS_BIND != 0:
		if err := checkBindMount(p, in); err != nil {
			return Changed{}, err
		}
	case !sameSource(there.Source, in.Source) && !hasTag(ctx, there, in.Source) && !isLoopOf(there.Source, in.Source),
		isOtherType(there, in.Type):
		return Changed{}, call.Errorf(call.Conflict, "%s (%s) is mounted on %s", there.Source, there.Type, p.Path())
	}

	unchecked, err := compareOptions(there, o)
	if err != nil {
		return Changed{}, call.Errorf(call.Conflict, "%s; add the remount option, or unmount it first",
			call.DetailOf(err))
	}
	return Changed{Unchecked: unchecked}, nil
}

// isOtherType reports whether the type tells a mount from the requested one, which has the same source. A device or a
// server's directory identifies its file system, whose type may have another name in the kernel, as nfs4 for nfs.
func isOtherType(m *mountinfo.Mount, types string) bool {
	if types == "" || types == "auto" || strings.ContainsAny(m.Source, "/:") {
		return false
	}
	return !slices.Contains(strings.Split(types, ","), m.Type)
}

// hasTag reports whether source is a tag of the mounted device. findmnt also knows that without udev's links.
func hasTag(ctx context.Context, m *mountinfo.Mount, source string) bool {
	program, err := process.Find("findmnt")
	if err != nil || !isTagSource(source) {
		return false
	}
	ids, _ := process.Output(ctx, nil, program, "-nro", "ID", "--source", source) // It fails if it finds nothing.
	return slices.Contains(strings.Fields(string(ids)), strconv.Itoa(m.ID))
}

// checkBindMount returns an error unless the directory is already a bind mount of in.Source.
func checkBindMount(p *place.Place, in mountIn) error {
	s, err := place.Follow(in.Source)
	if err != nil {
		return err
	}
	defer s.Close()
	want, err := s.Lstat()
	if err != nil {
		return err
	}
	if is, err := p.Lstat(); err != nil || !os.SameFile(is, want) {
		return call.Errorf(call.Conflict, "something else is mounted on %s", p.Path())
	}
	return nil
}

// isTagSource reports whether a source is a tag that mount(8) must look up.
func isTagSource(source string) bool {
	tag, _, found := strings.Cut(source, "=")
	return found && slices.Contains([]string{"LABEL", "UUID", "PARTLABEL", "PARTUUID", "ID"}, tag)
}

// helper returns the path of mount(8) if this mount needs it, and otherwise "".
func helper(in mountIn, o options) (string, error) {
	needed := in.Type == "" || in.Type == "auto" || strings.Contains(in.Type, ",") || isTagSource(in.Source) || o.program
	if o.flags&(unix.MS_BIND|unix.MS_REMOUNT) != 0 && !o.program {
		needed = false
	}
	if o.flags&unix.MS_REMOUNT == 0 && isFile(in.Source) { // an image needs a loop device; a bind mount is on a file
		needed = true
	}
	if !needed && !hasHelper(in.Type) {
		return "", nil
	}
	return process.Find("mount")
}

// hasHelper reports whether mount(8) leaves a type to another program.
func hasHelper(kind string) bool {
	kind, _, _ = strings.Cut(kind, ".") // mount.fuse mounts fuse.sshfs
	return kind != "" && (isFile("/sbin/mount."+kind) || isFile("/usr/sbin/mount."+kind))
}

// isFile reports whether a source is a regular file.
func isFile(source string) bool {
	info, err := os.Stat(source)
	return path.IsAbs(source) && err == nil && info.Mode().IsRegular()
}

// byProgram runs mount(8) for point, which is p or lies below it.
func byProgram(ctx context.Context, env *module.Env, p *place.Place, point, program string, in mountIn) error {
	if !p.Trusted {
		return call.Errorf(call.Denied, "other users can write to a parent directory of %s, so it is not safe to "+
			"pass this path to %s", p.Path(), program)
	}
	if parseOptions(in.Options).flags&(unix.MS_BIND|unix.MS_REMOUNT) == unix.MS_BIND {
		from, err := place.Follow(in.Source)
		if err != nil {
			return err
		}
		defer from.Close()
		if !from.Trusted {
			return call.Errorf(call.Denied, "other users can write to a parent directory of %s, so it is not safe "+
				"to pass this path to %s", from.Path(), program)
		}
	}
	args := []string{}
	if in.Type != "" {
		args = append(args, "-t", in.Type)
	}
	rest, secret := in.withoutPassword()
	if rest != "" {
		args = append(args, "-o", rest)
	}
	c := process.Tool(env, program, append(args, "--", in.Source, point)...)
	c.Env = process.Environment(secret...)
	_, err := process.System.Output(ctx, c)
	return err
}

// byKernel calls mount(2) on the open directory.
func byKernel(p *place.Place, in mountIn, o options) error {
	dir, err := p.Directory()
	if err != nil {
		return err
	}
	defer dir.Close()
	source := in.Source
	if o.flags&(unix.MS_BIND|unix.MS_REMOUNT) == unix.MS_BIND {
		s, err := place.Follow(in.Source)
		if err != nil {
			return err
		}
		defer s.Close()
		from, err := s.Directory()
		if err != nil {
			return err
		}
		defer from.Close()
		return withFDPath(from, func(source string) error { return mountOn(dir, p, source, in.Type, o) })
	}
	return mountOn(dir, p, source, in.Type, o)
}

func mountOn(dir *os.Root, p *place.Place, source, kind string, o options) error {
	err := withFDPath(dir, func(target string) error {
		return unix.Mount(source, target, kind, o.flags, strings.Join(o.data, ","))
	})
	if err == nil && o.flags&unix.MS_BIND != 0 && o.flags&^(unix.MS_BIND|unix.MS_REC|unix.MS_REMOUNT) != 0 && o.flags&unix.MS_REMOUNT == 0 {
		err = remountBind(p, o)
	}
	if errors.Is(err, unix.ENODEV) {
		return call.Errorf(call.Failed, "mount on %s: this kernel does not support the file system type %q",
			p.Path(), kind)
	}
	if errors.Is(err, unix.EINVAL) && len(o.data) > 0 {
		return fmt.Errorf("mount on %s: %w: check the source, the type and the options %s; dmesg may say more", p.Path(), err, o.dataNames())
	}
	if err != nil {
		return fmt.Errorf("mount on %s: %w", p.Path(), err)
	}
	return nil
}

// remountBind remounts a new bind mount with its flags, because the kernel ignores them in the first call. If
// that fails, it removes the mount.
func remountBind(p *place.Place, o options) error {
	dir, err := p.Directory()
	if err != nil {
		return err
	}
	defer dir.Close()
	err = withFDPath(dir, func(target string) error {
		return unix.Mount("", target, "", o.flags&^unix.MS_REC|unix.MS_REMOUNT, "")
	})
	if err != nil {
		dir.Close()
		_ = detach(p, unix.MNT_DETACH) // the first error matters more
	}
	return err
}

// withFDPath calls do with a /proc path to an open directory. That path cannot resolve to anything else.
func withFDPath(dir *os.Root, do func(path string) error) error {
	f, err := dir.Open(".")
	if err != nil {
		return err
	}
	defer f.Close()
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	if err := raw.Control(func(fd uintptr) { failed = do(fmt.Sprintf("/proc/thread-self/fd/%d", fd)) }); err != nil {
		return err
	}
	return failed
}

type umountIn struct {
	Path   string `json:"path" doc:"absolute path of the mount point" required:"true" max:"4095"`
	Lazy   bool   `json:"lazy" doc:"detach it at once, and finish when it is no longer in use"`
	Force  bool   `json:"force" doc:"force the unmount, for a network file system whose server is unreachable; unwritten data is lost"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

func umount(_ context.Context, _ *module.Env, in umountIn) (Changed, error) {
	p, err := place.Follow(in.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return Changed{}, nil
	}
	if err != nil {
		return Changed{}, err
	}
	defer p.Close()
	if p.Base == "." {
		return Changed{}, call.Errorf(call.Denied, "%s: cannot unmount the root directory, or a path that ends in . or ..", in.Path)
	}
	stacked, err := listStacked(p.Path())
	if err != nil || len(stacked) == 0 {
		return Changed{}, err
	}
	if in.DryRun {
		return Changed{Changed: true, How: "kernel"}, nil
	}
	flags := 0
	if in.Lazy {
		flags |= unix.MNT_DETACH
	}
	if in.Force {
		flags |= unix.MNT_FORCE
	}
	if err := detach(p, flags); err != nil {
		if errors.Is(err, unix.EBUSY) {
			return Changed{}, call.Errorf(call.Failed, "umount %s: it is in use; use lazy=true to detach it anyway",
				p.Path())
		}
		return Changed{}, fmt.Errorf("umount %s: %w", p.Path(), err)
	}

	stacked, err = listStacked(p.Path())
	for _, m := range stacked {
		if m.Type != "autofs" { // An automount stays below its file system.
			err = call.Errorf(call.Failed, "umount %s: the topmost mount was removed, but %s is still mounted there",
				m.Point, m.Source)
		}
	}
	return Changed{Changed: true, How: "kernel"}, err
}

// listStacked returns all mounts on a directory. It refuses a mounted device, which would seem to be unmounted.
func listStacked(point string) (stacked []mountinfo.Mount, _ error) {
	mounts, err := mountinfo.Read()
	for _, m := range mounts {
		if m.Point == point {
			stacked = append(stacked, m)
		} else if strings.HasPrefix(point, "/dev/") && sameSource(m.Source, point) {
			return nil, call.Errorf(call.Invalid, "%s is a device; specify its mount point, %s", point, m.Point)
		}
	}
	return stacked, err
}

// detach unmounts p. It names the mount point relative to the open parent directory.
func detach(p *place.Place, flags int) error {
	return withFDPath(p.Dir, func(dir string) error { return unix.Unmount(dir+"/"+p.Base, flags|unix.UMOUNT_NOFOLLOW) })
}
