package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"

	"github.com/godbus/dbus/v5"

	"dominion/internal/sys/bus"
)

// CheckRestart has this program read the configuration, policy and store of a running daemon, as a restart of its
// unit would. It fails only if the program has refused them, and then also warns in the unit's journal.
func CheckRestart(ctx context.Context, unit string) error {
	next, unknown := findNextStart(ctx, unit)
	if unknown != nil || !isThisProgram(next.Program) { // Another program may ignore ModeCheck, and start.
		return nil //nolint:nilerr // A check that cannot be made proves nothing.
	}

	cmd := next.command(next.Program, ModeCheck)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: next.readCredential()} // A policy must be root's or its reader's.
	_, err := output(ctx, cmd)
	if _, isRefused := errors.AsType[*exec.ExitError](err); !isRefused {
		return nil
	}

	err = fmt.Errorf("%s keeps running the old program, because the new one would not start: %w; "+
		"its next start fails too, as after a reboot, so fix that, and then run: systemctl restart %[1]s", unit, err)
	warnInJournal(ctx, unit, err.Error())
	return err
}

// findNextStart returns the main process of a unit. It has the unit's command, which may have been edited since the
// start, unless that command has variables or runs a wrapper.
func findNextStart(ctx context.Context, unit string) (Process, error) {
	ctx, stop := context.WithTimeout(ctx, answerTime)
	defer stop()
	conn, err := bus.Dial(ctx, bus.Socket)
	if err != nil {
		conn, err = bus.Direct(ctx, bus.Systemd)
	}
	if err != nil {
		return Process{}, err
	}
	defer conn.Close()

	const systemd = "org.freedesktop.systemd1"
	escaped := strings.NewReplacer("-", "_2d", ".", "_2e").Replace(unit)
	service := conn.Object(systemd, dbus.ObjectPath("/org/freedesktop/systemd1/unit/"+escaped))
	var pid uint32
	if err := service.StoreProperty(systemd+".Service.MainPID", &pid); err != nil {
		return Process{}, err
	}
	var commands [][]any // Each begins with the program and its arguments (org.freedesktop.systemd1(5)).
	if err := service.StoreProperty(systemd+".Service.ExecStart", &commands); err != nil {
		return Process{}, err
	}

	next, err := ProcessOf(int(pid))
	for _, command := range commands {
		program, _ := command[0].(string)
		args, _ := command[1].([]string)
		if isThisProgram(program) && !strings.Contains(strings.Join(args, " "), "$") {
			next.Program = program
			next.Args = args
		}
	}
	return next, err
}

func isThisProgram(path string) bool {
	self, errSelf := os.Stat("/proc/self/exe")
	other, errOther := os.Stat(path)
	return errSelf == nil && errOther == nil && os.SameFile(self, other)
}

// readCredential returns the user and groups of a process, or nil if it has exited.
func (p Process) readCredential() *syscall.Credential {
	status, _ := os.ReadFile(p.proc("status")) // Without it, there are no ids.
	ids := make(map[string][]uint32)
	for line := range strings.Lines(string(status)) {
		key, values, _ := strings.Cut(line, ":")
		for word := range strings.FieldsSeq(values) {
			id, _ := strconv.ParseUint(word, 10, 32) // The three keys below have only numbers.
			ids[key] = append(ids[key], uint32(id))
		}
	}

	if ids["Uid"] == nil || ids["Gid"] == nil {
		return nil
	}
	return &syscall.Credential{Uid: ids["Uid"][0], Gid: ids["Gid"][0], Groups: ids["Groups"]}
}

// warnInJournal adds a line to those that systemctl status shows for a unit (systemd.journal-fields(7)).
func warnInJournal(ctx context.Context, unit, line string) {
	journal, err := new(net.Dialer).DialContext(ctx, "unixgram", "/run/systemd/journal/socket")
	if err != nil {
		return // The caller prints the line too.
	}
	defer journal.Close()
	fmt.Fprintf(journal, "PRIORITY=4\nSYSLOG_IDENTIFIER=dominion\nOBJECT_SYSTEMD_UNIT=%s\nMESSAGE=%s\n", unit, line)
}
