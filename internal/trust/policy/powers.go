package policy

import (
	"cmp"
	"slices"
	"strings"

	"dominion/internal/text/nameset"
)

// Power is the worst that a malicious caller can do to a machine with a built-in method.
type Power string

// The powers, the most dangerous first.
const (
	Root    Power = "become root"
	Secrets Power = "read any file"
	Disturb Power = "stop or disrupt running services"
	Look    Power = "read status, and reach the machine's network"
)

// powers names each built-in method, except for most of module func.
var powers = map[Power]string{ //nolint:gosec // user.password is the name of a method
	Root: `agent.adopt
		agent.move agent.rename agent.upgrade check.run command.run command.script
		command.shell copy.put file.append file.block file.chmod file.chown file.download file.link
		file.mkdir file.remove file.replace file.write group.add group.join group.modify module.install mount.fstab_add mount.mount
		package.install sysctl.set terminal.open tunnel.connect user.add user.key_add user.modify user.password user.unlock`,
	Secrets: `copy.get file.read func.filetracker_grep func.filetracker_inventory func.getfile_getchunk log.tail network.http terminal.replay track.add track.check`,
	Disturb: `agent.explain
		group.leave group.remove module.remove mount.fstab_remove mount.umount package.hold package.remove package.unhold package.upgrade process.kill
		process.match reboot.cancel reboot.now service.daemon_reload service.disable service.enable service.reload service.restart service.start
		service.stop sysctl.forget track.accept track.remove user.key_remove user.lock user.remove`,
	Look: `agent.check_connection
		agent.inventory agent.log agent.program agent.steps agent.version check.list cron.list disk.devices disk.usage facts.all file.checksum file.list file.stat
		group.list hardware.devices hardware.info log.journal metric.read metric.watch module.list mount.fstab mount.list
		network.addresses network.check network.ping network.ports network.resolve network.routes package.installed
		package.list package.pending package.verify process.list process.memory process.tree reboot.status service.list
		service.stale service.status sysctl.get sysctl.list test.add test.echo test.fail test.ping test.sleep time.offset time.status
		track.list user.keys user.list`,
}

// PowerOf returns the power of a built-in method, or "" if the table lacks it. A method of module
// func that changes anything counts as Root: many pass their arguments to other programs.
func PowerOf(method string, onlyReads bool) Power {
	for power, names := range powers {
		if slices.Contains(strings.Fields(names), method) {
			return power
		}
	}
	switch {
	case !strings.HasPrefix(method, "func."):
		return ""
	case onlyReads:
		return Look
	}
	return Root
}

// Grant lists the methods and machines that one line of a policy allows.
type Grant struct {
	Line      int    // in the file
	Operators string // as written
	Methods   []string
	Machines  []string
}

// Grants returns the lines that allow one of the methods on one of the machines. If groups are not known,
// or the line's operators may change them, it assumes that any machine may or may not be a member.
// It leaves out the administrators of the whole fleet, who can get the overlord's keys by adding a standby host.
func (p *Policy) Grants(methods, machines []string) (out []Grant) {
	if p == nil {
		return nil
	}
	for _, l := range p.lines {
		g := Grant{Line: l.number, Operators: cmp.Or(l.written["operators"], "team "+l.written["teams"])}
		g.Methods = slices.DeleteFunc(slices.Clone(methods), func(m string) bool { return !l.coversMethod(m) })
		isForAdministrators := l.isAdmin && l.all
		if len(g.Methods) == 0 || isForAdministrators || l.at != nil {
			continue
		}
		g.Machines = nameset.Subtract(p.reach(l, machines), p.findUnnamedHosts(&l).List())
		if len(g.Machines) > 0 {
			out = append(out, g)
		}
	}
	return out
}

func (p *Policy) reach(l line, machines []string) []string {
	regroups := func(name string) bool {
		r := Request{Who: Subject{Name: strings.TrimSpace(name), Teams: l.teams}, Timeless: true}
		return p.Decide(r, Call{Method: GroupsSet.Name}, []string{Anywhere}).Denied == nil
	}
	if !l.targets.UsesGroups() || p.group != nil && !slices.ContainsFunc(alternatives(l.written["operators"]), regroups) {
		return p.among(l.targets, machines)
	}
	var out []string
	for _, in := range append([]string{"", "*"}, l.targets.Groups()...) { // in no group, in all, in one
		out = append(out, p.WithGroups(func(name string) ([]string, bool) {
			if in == "*" || in == name {
				return machines, true
			}
			return nil, true
		}).among(l.targets, machines)...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
