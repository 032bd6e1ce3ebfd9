package assistant

import (
	"fmt"
	"strings"
)

// readMethods is @read-only without the methods that can carry data out, stream, or are of no use to an assistant.
// package.pending has lines of its own, because with refresh it writes the package lists.
const readMethods = `agent.inventory,agent.version,check.list,cron.list,disk.devices,disk.usage,facts.all,
	file.checksum,file.list,file.stat,group.list,hardware.devices,hardware.info,log.journal,metric.read,
	module.list,mount.fstab,mount.list,network.addresses,network.ports,network.routes,package.installed,
	package.list,package.verify,process.list,process.memory,process.tree,reboot.status,service.list,
	service.stale,service.status,sysctl.get,sysctl.list,test.ping,time.status,track.list,user.keys,user.list`

// proposedMethods has no pattern: "*" would include administrative actions, and the pattern of a module would include
// some of readMethods, whose approvals the roster would report as cancelled.
const proposedMethods = `command.run,command.shell,file.append,file.block,file.chmod,file.chown,file.download,
	file.link,file.mkdir,file.read,file.remove,file.replace,file.write,group.add,group.join,group.leave,group.modify,
	group.remove,log.tail,mount.fstab_add,mount.fstab_remove,mount.mount,mount.umount,network.check,
	network.http,network.ping,network.resolve,package.hold,package.install,package.remove,package.unhold,
	package.upgrade,process.kill,process.match,
	reboot.cancel,reboot.now,service.daemon_reload,service.disable,service.enable,service.reload,
	service.restart,service.start,service.stop,sysctl.forget,sysctl.set,user.add,user.key_add,
	user.key_remove,user.lock,user.modify,user.password,user.remove,user.unlock`

// Lines for the other operators. The reader puts their names in the place of PEOPLE.
const (
	// PeoplePolicy lets people keep all their rights in a fleet's first policy.
	PeoplePolicy = `- {operators: "PEOPLE", methods: "@admin", read: "*", targets: "*"}` + "\n"
)

// Setup describes a new assistant.
type Setup struct {
	Operator  string
	PublicKey string // PublicKey is a line as in authorized_keys.
	Targets   string
	Approvers string // Approvers has teams or people of the roster.
}

// FormatReadPolicy returns the lines of the overlord's policy that are safe without a roster. They give the assistant a
// team of its own, because sub-overlords that have no policy then refuse its direct connections.
func (s Setup) FormatReadPolicy() string {
	team := s.Operator + "-team"
	return fmt.Sprintf("- {team: %s, members: %q}\n- {teams: %[1]s, targets: %[3]q, read: facts}\n",
		team, s.Operator, s.Targets) + s.formatReadLines("teams: "+team)
}

// FormatProposePolicy returns the lines of the overlord's policy that count only while the roster demands approvals.
// The value approvals would never count for package.pending, which the assistant may call alone without refresh.
func (s Setup) FormatProposePolicy() string {
	keys := fmt.Sprintf("operators: %q, targets: %q", s.Operator, s.Targets)
	return formatLine(keys+", roster: approvals", proposedMethods) + formatPending(keys+", roster: required", refreshes)
}

// FormatRosterPerson returns the entry for the roster's key people.
func (s Setup) FormatRosterPerson() string { return fmt.Sprintf("%s: %s\n", s.Operator, s.PublicKey) }

// FormatRosterPolicy returns the lines for the roster's key policy.
func (s Setup) FormatRosterPolicy() string {
	who := fmt.Sprintf("operators: %q", s.Operator)
	keys := fmt.Sprintf("%s, targets: %q, approvals: 1, approvers: %q", who, s.Targets, s.Approvers)
	return s.formatReadLines(who) + formatLine(keys, proposedMethods) + formatPending(keys, refreshes)
}

func (s Setup) formatReadLines(who string) string {
	keys := fmt.Sprintf("%s, targets: %q", who, s.Targets)
	return formatLine(keys, readMethods) + formatPending(keys, "!("+refreshes+")")
}

const refreshes = "args.refresh"

// formatPending writes a line for package.pending.
func formatPending(keys, when string) string {
	return fmt.Sprintf("- {%s, methods: package.pending,\n    when: %q}\n", keys, when)
}

// formatLine writes the methods as a list on several lines.
func formatLine(keys, methods string) string {
	return fmt.Sprintf("- {%s, methods: [\n    %s]}\n", keys, strings.ReplaceAll(methods, "\n\t", "\n    "))
}
