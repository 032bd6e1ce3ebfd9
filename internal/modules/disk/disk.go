// Package disk is the module that lists block devices and reports file system usage. It does not read
// SMART data.
package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/sys/linux"
	"dominion/internal/sys/mountinfo"
	"dominion/internal/sys/place"
	"dominion/internal/text/truncate"
	"dominion/module"
)

// Limits.
const (
	maxMounts  = 1000
	maxDevices = 1000
	maxText    = 256       // bytes per text field
	maxAnswer  = 700 << 10 // bytes in all
	patience   = 2 * time.Second
)

// Module is the module's method table.
var Module = module.Module{
	Name: "disk",
	Doc:  "File systems and block devices.",
	Methods: []module.Method{
		module.Func("usage", "Shows the usage of file systems.", module.Read, usage, module.MethodOptions{}),
		module.Func("devices", "Lists block devices and their partitions.", module.Read, devices, module.MethodOptions{}),
	},
}

type usageIn struct {
	Path string `json:"path" doc:"only the file system that contains this file or directory" max:"4095"`
	All  bool   `json:"all" doc:"include the kernel's file systems, which have no size"`
	Over int    `json:"over" doc:"only file systems that use at least this percentage of their bytes or inodes" min:"0" max:"100" unit:"percent"`
}

// Usage is the answer of usage.
type Usage struct {
	Filesystems []Filesystem `json:"filesystems" doc:"the file systems, sorted by mount point; one that is mounted several times appears once. At most 1000, or fewer if the result would be too large"`
	Problems    []string     `json:"problems,omitempty" doc:"file systems that did not respond within 2 s, or returned an error"`
	Cut         int          `json:"cut,omitempty" doc:"number of file systems that were not measured, because the list is full"`
}

// Filesystem is a mounted file system.
type Filesystem struct {
	Mount          string `json:"mount" doc:"mount point"`
	Device         string `json:"device" doc:"the mounted device"`
	Type           string `json:"type" doc:"its type"`
	ReadOnly       bool   `json:"read_only,omitempty" doc:"whether it is mounted read-only"`
	SizeBytes      uint64 `json:"size_bytes" doc:"its size"`
	UsedBytes      uint64 `json:"used_bytes" doc:"used space"`
	AvailableBytes uint64 `json:"available_bytes" doc:"space available to users"`
	UsedPercent    int    `json:"used_percent" doc:"percentage used, rounded up, as in df(1)"`
	Inodes         uint64 `json:"inodes" doc:"number of inodes; 0 if they are created on demand"`
	UsedInodes     uint64 `json:"used_inodes" doc:"number of used inodes"`
	InodesPercent  int    `json:"inodes_percent" doc:"percentage of inodes used, rounded up"`
}

// stuck is a process-wide semaphore for goroutines in statfs(2), which can hang and cannot be interrupted.
// These goroutines are all that can outlive a call in this package.
var stuck = make(chan struct{}, 4)

// statter is the type of statfs. Tests use one that hangs.
type statter func(point string) (unix.Statfs_t, error)

func statfs(point string) (s unix.Statfs_t, err error) {
	for {
		if err = unix.Statfs(point, &s); !errors.Is(err, unix.EINTR) {
			return s, err
		}
	}
}

func usage(ctx context.Context, _ *module.Env, in usageIn) (Usage, error) {
	mounts, err := mountinfo.Read()
	if err != nil {
		return Usage{}, err
	}
	if in.Path != "" {
		if mounts, err = mountOfPath(in.Path, mounts); err != nil {
			return Usage{}, err
		}
		in.All = true
	}
	return measure(ctx, in, mounts, statfs, patience)
}

// Measure reports the usage of file systems that have a size, like the method usage. If points is not
// empty, it measures only the file systems mounted there.
func Measure(ctx context.Context, points []string) (Usage, error) {
	mounts, err := mountinfo.Read()
	if err != nil {
		return Usage{}, err
	}
	if len(points) > 0 {
		mounts = slices.DeleteFunc(visible(mounts), func(m mountinfo.Mount) bool { return !slices.Contains(points, m.Point) })
	}
	return measure(ctx, usageIn{}, mounts, statfs, patience)
}

// mountOfPath returns the mount that contains a path.
func mountOfPath(name string, mounts []mountinfo.Mount) ([]mountinfo.Mount, error) {
	p, err := place.Follow(name)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	if _, err := p.Lstat(); err != nil {
		return nil, err
	}
	best := -1
	for i, m := range mounts {
		in := m.Point == "/" || p.Path() == m.Point || strings.HasPrefix(p.Path(), m.Point+"/")
		if in && (best < 0 || len(m.Point) >= len(mounts[best].Point)) { // the last mount on a point hides the earlier ones
			best = i
		}
	}
	if best < 0 {
		return nil, call.Errorf(call.Failed, "%s is not on any mount that the agent can see", p.Path())
	}
	return mounts[best : best+1], nil
}

// measure calls stat for one mount of each file system. Each call that hangs costs the whole timeout.
func measure(ctx context.Context, in usageIn, mounts []mountinfo.Mount, stat statter, patience time.Duration) (Usage, error) {
	out := Usage{Filesystems: []Filesystem{}}
	seen := map[string]bool{}
	size := 0
	for _, m := range visible(mounts) {
		if seen[m.Device] {
			continue
		}
		seen[m.Device] = true
		if len(out.Filesystems) == maxMounts || size > maxAnswer {
			out.Cut++
			continue
		}
		s, err := ask(ctx, m.Point, stat, patience)
		if ctx.Err() != nil {
			return Usage{}, fmt.Errorf("measure %s: %w", m.Point, context.Cause(ctx))
		}
		if err != nil {
			if len(out.Problems) < 20 && !errors.Is(err, unix.EACCES) {
				out.Problems = append(out.Problems, truncate.Bytes(fmt.Sprintf("%s: %v", m.Point, err), maxText))
			}
			continue
		}
		f := filesystem(m, s)
		if (s.Blocks > 0 || in.All) && max(f.UsedPercent, f.InodesPercent) >= in.Over {
			out.Filesystems = append(out.Filesystems, f)
			size += 400 + 6*(len(f.Mount)+len(f.Device)+len(f.Type))
		}
	}
	slices.SortFunc(out.Filesystems, func(a, b Filesystem) int { return strings.Compare(a.Mount, b.Mount) })
	return out, nil
}

// visible drops mounts that a later mount on the same point hides. It puts mounts of a file system's root
// before bind mounts of its subdirectories.
func visible(mounts []mountinfo.Mount) []mountinfo.Mount {
	top := map[string]int{}
	for i, m := range mounts {
		top[m.Point] = i
	}
	var roots, parts []mountinfo.Mount
	for i, m := range mounts {
		switch {
		case top[m.Point] != i:
		case m.Root == "/":
			roots = append(roots, m)
		default:
			parts = append(parts, m)
		}
	}
	return append(roots, parts...)
}

// ask calls stat with patience as the timeout.
func ask(ctx context.Context, point string, stat statter, patience time.Duration) (unix.Statfs_t, error) {
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case stuck <- struct{}{}:
	case <-late.C:
		return unix.Statfs_t{}, errors.New("not checked, because too many file systems are not responding")
	case <-ctx.Done():
		return unix.Statfs_t{}, context.Cause(ctx)
	}
	type said struct {
		s   unix.Statfs_t
		err error
	}
	answer := make(chan said, 1) // buffered, so that a late goroutine can still exit
	go func() {
		defer func() { <-stuck }()
		s, err := stat(point)
		answer <- said{s, err}
	}()
	select {
	case a := <-answer:
		return a.s, a.err
	case <-late.C:
		return unix.Statfs_t{}, fmt.Errorf("no response within %v", patience)
	case <-ctx.Done():
		return unix.Statfs_t{}, context.Cause(ctx)
	}
}

func filesystem(m mountinfo.Mount, s unix.Statfs_t) Filesystem {
	unit := linux.BlockSize(&s)
	unit = cmp.Or(unit, uint64(max(s.Bsize, 0)))
	used := s.Blocks - min(s.Bfree, s.Blocks)
	f := Filesystem{
		Mount: truncate.Bytes(m.Point, maxText), Device: truncate.Bytes(m.Source, maxText), Type: truncate.Bytes(m.Type, maxText), ReadOnly: linux.ReadOnly(&s),
		SizeBytes: s.Blocks * unit, UsedBytes: used * unit, AvailableBytes: s.Bavail * unit,
		UsedPercent: percent(used, used+s.Bavail),
		Inodes:      s.Files, UsedInodes: s.Files - min(s.Ffree, s.Files),
	}
	f.InodesPercent = percent(f.UsedInodes, f.Inodes)
	return f
}

// percent rounds up, so only an empty part gives 0.
func percent(part, whole uint64) int {
	if whole == 0 {
		return 0
	}
	p := float64(part) / float64(whole) * 100
	n := int(p)
	if float64(n) < p {
		n++
	}
	return min(n, 100)
}
