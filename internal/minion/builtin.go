//go:build linux

package minion

import (
	"slices"

	"dominion/internal/minion/observer"
	"dominion/internal/modules/clock"
	"dominion/internal/modules/command"
	"dominion/internal/modules/copy"
	"dominion/internal/modules/cron"
	"dominion/internal/modules/disk"
	"dominion/internal/modules/facts"
	"dominion/internal/modules/file"
	"dominion/internal/modules/group"
	"dominion/internal/modules/hardware"
	"dominion/internal/modules/logs"
	"dominion/internal/modules/metric"
	"dominion/internal/modules/mount"
	"dominion/internal/modules/network"
	"dominion/internal/modules/packages"
	"dominion/internal/modules/process"
	"dominion/internal/modules/reboot"
	"dominion/internal/modules/service"
	"dominion/internal/modules/sysctl"
	"dominion/internal/modules/test"
	"dominion/internal/modules/user"
	"dominion/internal/sys/statcache"
	"dominion/module"
)

// Builtin lists the modules that every minion offers. It is never modified.
var Builtin = []module.Module{
	clock.Module,
	command.Module,
	copy.Module,
	cron.Module,
	disk.Module,
	facts.Module,
	file.Module,
	group.Module,
	hardware.Module,
	logs.Module,
	metric.Module,
	mount.Module,
	network.Module,
	packages.Module,
	process.Module,
	reboot.Module,
	service.Module,
	sysctl.Module,
	test.Module,
	user.Module,
}

// listSources returns the sections of the inventory that need none of the agent's state.
func listSources() observer.Sources {
	stats := statcache.New()
	list := slices.Concat(packages.Sources(stats.Stat), reboot.Sources(stats.Stat, packages.StampDatabase),
		user.Sources(stats.Stat))
	list = append(list, service.Source(stats.Stat), network.Source())
	return observer.Sources{List: list, Scheme: packages.Scheme, Stats: stats}
}
