package process

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"

	"dominion/call"
)

// LeaveAgentService is for a command that is about to kill its agent. It moves this process, and the
// background processes of earlier commands, from the agent's systemd service into a scope. It returns the
// service if the agent is its main process, and otherwise "".
func LeaveAgentService(ctx context.Context, agent int, job call.JobID) (service string, err error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, scopeTime)
	defer cancel()
	conn, err := dialSystemd(ctx)
	if err != nil {
		return "", fmt.Errorf("ask systemd for the agent's unit: %w", err)
	}
	defer conn.Close()
	manager := conn.Object(systemd, "/org/freedesktop/systemd1")
	var path dbus.ObjectPath
	var mainPID uint32
	if manager.CallWithContext(ctx, systemd+".Manager.GetUnitByPID", 0, uint32(agent)).Store(&path) != nil ||
		conn.Object(systemd, path).StoreProperty(systemd+".Service.MainPID", &mainPID) != nil ||
		conn.Object(systemd, path).StoreProperty(systemd+".Unit.Id", &service) != nil {
		return "", nil // the agent runs in no service
	}
	isMain := int(mainPID) == agent
	err = moveOut(ctx, manager, service, job, func(group string, pid int) bool {
		// Other children of the agent belong to calls that only read.
		return pid == os.Getpid() || pid != agent && parentOf(pid) != agent && (isMain || isCallGroup(group))
	})
	switch {
	case !isMain:
		return "", nil // the service may well outlive the agent, so a refusal does not count
	case err != nil:
		return "", fmt.Errorf("move background processes out of %s: %w", service, err)
	}
	return service, nil
}

func isCallGroup(group string) bool {
	name := filepath.Base(group)
	return strings.HasPrefix(name, groupPrefix) && !strings.HasSuffix(name, ".service")
}

// moveOut moves the chosen processes of a service into scopes.
func moveOut(ctx context.Context, manager dbus.BusObject, service string, job call.JobID, chosen func(group string, pid int) bool) error {
	var refusal error
	for try := range scopeTries {
		var all []struct {
			Group   string
			PID     uint32
			Command string
		}
		if err := manager.CallWithContext(ctx, systemd+".Manager.GetUnitProcesses", 0, service).Store(&all); err != nil {
			return err
		}
		var pids []uint32
		for _, p := range all {
			if chosen(p.Group, int(p.PID)) {
				pids = append(pids, p.PID)
			}
		}
		if len(pids) == 0 {
			return nil
		}
		refusal = startTransient(ctx, manager, fmt.Sprintf("%s%s-%d.scope", groupPrefix, job, try),
			unitProperty{"Description", dbus.MakeVariant("Background processes of Dominion jobs")},
			unitProperty{"PIDs", dbus.MakeVariant(pids)})
		time.Sleep(emptyTick << (try / 2) * 5) // systemd moves them a moment later
	}
	if refusal != nil {
		return refusal
	}
	return fmt.Errorf("some processes remain after %d attempts", scopeTries)
}

// parentOf returns the parent of a process, or 0.
func parentOf(pid int) int { return readStat(pid).PPID }

// RestartUnit queues the restart of a systemd unit.
func RestartUnit(ctx context.Context, unit string) error {
	ctx, cancel := context.WithTimeout(ctx, scopeTime)
	defer cancel()
	conn, err := dialSystemd(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Object(systemd, "/org/freedesktop/systemd1").CallWithContext(ctx, systemd+".Manager.RestartUnit", 0, unit, "replace").Err
}
