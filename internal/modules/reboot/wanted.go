package reboot

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"dominion/internal/sys/process"
	"dominion/module"
)

const (
	maxFor   = 200              // packages in one answer
	dnf5Time = 20 * time.Second // dnf5 waits without a limit for its lock
)

// corePackages want a restart when rpm installs them or a package that provides them, by the rule of
// dnf needs-restarting -r. The last is what zypper(8) looks for.
var corePackages = []string{
	"kernel", "kernel-core", "kernel-rt", "kernel-rt-core", "kernel-64k", "kernel-uek", "kernel-default",
	"glibc", "linux-firmware", "microcode_ctl", "systemd", "dbus", "dbus-broker", "dbus-daemon",
	"installhint(reboot-needed)",
}

// wanted reports whether packages want a restart, and which ones, as far as that is known.
func (m machine) wanted(ctx context.Context, env *module.Env) (wanted bool, packages []string, err error) {
	since, err := m.startedAt()
	if err != nil {
		return false, nil, fmt.Errorf("read the boot time: %w", err)
	}
	for _, flag := range []string{"run/reboot-required", "run/reboot-needed"} {
		if t, exists := readFileTimes(filepath.Join(m.root, flag)); exists && !t.isFromImage(since) {
			wanted = true
			b, _ := os.ReadFile(filepath.Join(m.root, flag+".pkgs")) // not every package names itself
			packages = append(packages, strings.Fields(string(b[:min(len(b), 64<<10)]))...)
		}
	}
	var more []string
	if info, err := os.Stat(filepath.Join(m.root, "var/lib/dpkg/status")); err == nil && info.Size() > 0 {
		more = m.newKernels(since)
	} else if more, err = m.newRPMs(ctx, env, since); err != nil {
		return false, nil, fmt.Errorf("find the packages that require a restart: %w", err)
	}
	var once []string
	for _, name := range append(packages, more...) {
		if len(once) < maxFor && !slices.Contains(once, name) {
			once = append(once, name)
		}
	}
	return wanted || len(once) > 0, once, nil
}

// startedAt returns when process 1 started. In a container that is later than the kernel's boot. Both figures
// follow a clock that was set since.
func (m machine) startedAt() (time.Time, error) {
	at, err := m.bootedAt()
	if first, hidden := procfs.NewProc(1); hidden == nil { // hidepid hides it from other users.
		stat, _ := first.Stat()
		at = at.Add(time.Duration(stat.Starttime) * 10 * time.Millisecond)
	}
	return at, err
}

// newRPMs returns the core packages that were installed after a time. It asks rpm, because minimal systems
// lack dnf's plugin.
func (m machine) newRPMs(ctx context.Context, env *module.Env, since time.Time) (packages []string, err error) {
	rpm, err := process.Find("rpm")
	if err != nil {
		return nil, nil // neither dpkg nor rpm
	}
	core := slices.Clone(corePackages)
	lists, _ := filepath.Glob(filepath.Join(m.root, "etc/dnf/plugins/needs-restarting.d/*.conf")) // the pattern is valid
	for _, file := range lists {
		b, _ := os.ReadFile(file) // dnf skips a directory too
		core = append(core, strings.Fields(string(b))...)
	}
	out, err := process.Output(ctx, env, rpm, "--root", m.root, "-qa", "--nodigest", "--nosignature", "--qf", installTimes)
	if err != nil {
		return nil, err
	}
	if len(parseInstalledSince(string(out), since)) > 0 {
		// This query alone would not do: it has the same exit status for an absent name and for a damaged database.
		query := []string{"--root", m.root, "-q", "--whatprovides", "--qf", installTimes, "--"}
		out, err = process.Output(ctx, env, rpm, append(query, core...)...)
		if _, hasExited := process.Status(err); err != nil && !hasExited {
			return nil, err
		}
		packages = parseInstalledSince(string(out), since)
	}
	packages = append(packages, advised(ctx, env)...)
	slices.Sort(packages)
	return slices.Compact(packages), nil
}

// installTimes is the query format that parseInstalledSince reads.
const installTimes = `%{INSTALLTIME} %{NAME}\n`

func parseInstalledSince(out string, since time.Time) (packages []string) {
	for line := range strings.Lines(out) {
		when, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if at, _ := strconv.ParseInt(when, 10, 64); at > since.Unix() {
			packages = append(packages, name)
		}
	}
	return packages
}

// advised asks dnf5, which also knows the packages for which an advisory suggests a restart. It returns
// nothing if dnf5, its plugin or its cached lists are missing.
func advised(ctx context.Context, env *module.Env) []string {
	dnf, err := process.Find("dnf5")
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dnf5Time)
	defer cancel()
	out, _ := process.Output(ctx, env, dnf, "--cacheonly", "needs-restarting") // it exits with 1 if it names a package
	return parseNeedsRestarting(string(out))
}

// parseNeedsRestarting returns the names in lines such as "  * kernel".
func parseNeedsRestarting(out string) (packages []string) {
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 2 && f[0] == "*" {
			packages = append(packages, f[1])
		}
	}
	return packages
}
