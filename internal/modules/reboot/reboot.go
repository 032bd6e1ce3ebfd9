// Package reboot restarts a machine through systemd-logind, which handles the delay, warns logged-in users
// and can cancel the restart.
//
// A call that waits ends when the machine is back. No code runs for it in between (module.ErrLater). It
// saves the boot id in a note, and the restarted agent compares that id with the current one. A container may keep
// its boot id, so the note also has the start time of process 1.
package reboot

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"dominion/call"
	"dominion/internal/modules/nextstart"
	"dominion/internal/sys/await"
	"dominion/internal/sys/bus"
	"dominion/internal/sys/turn"
	"dominion/internal/sys/uptime"
	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "reboot",
	Doc: "Restarts the machine through systemd-logind. With wait=true, reboot.now finishes when the machine and " +
		"its agent are back online. The call fails if the machine has not restarted 25 minutes after the planned " +
		"time, or if another job replaces or cancels the restart. On a diskless node, it also fails if the " +
		"network boot fails, or loads a different capsule from the configured one. It does not restart a node " +
		"with boot=hold, or whose capsule cannot boot, unless force=true is specified. " +
		"With if_wanted=true, and without force or delay, " +
		"reboot.now first lets package changes finish. If a restart is wanted then, it waits for the changes, " +
		"commands and lists of steps that were running when the call arrived; at its timeout it fails and does not " +
		"restart. If another job's restart is due within a minute, it shares that restart. Any other reboot.now " +
		"waits for nothing, and replaces a planned restart. A program can block a restart with an inhibitor " +
		"(systemd-inhibit), as apt and rpm do while they install. Since systemd 257, reboot.now then fails and " +
		"names that program, unless force=true is specified. On an older systemd, reboot.now with if_wanted=true, " +
		"and without force or delay, waits for the program as for a job; any other reboot.now restarts anyway. " +
		"reboot.status reports that a restart is wanted if /run/reboot-required (Debian, Ubuntu) or " +
		"/run/reboot-needed (SUSE) exists, or if a kernel was installed since the boot. On a network-booted node, " +
		"a kernel that came with the node's image does not count. On machines with rpm, a restart is also wanted " +
		"after an update of the other packages that dnf needs-restarting -r checks, such as glibc and systemd; " +
		"that plugin need not be installed. The same applies to a package that provides one of those, such as " +
		"kernel6.12 on Amazon Linux. For patch day, call package.upgrade security=true, and then " +
		"reboot.now if_wanted=true wait=true.",
	Methods: []module.Method{
		module.Func("now", "Restarts the machine, at once or after a delay.", module.Destroy, here.now, module.MethodOptions{Timeout: 30 * time.Minute, Resume: here.resume}),
		module.Func("cancel", "Cancels a planned restart or halt.", module.Change, here.cancel, module.MethodOptions{}),
		module.Func("status", "Shows when the machine booted, and whether a restart is planned or wanted.", module.Read, here.status, module.MethodOptions{}),
	},
}

const (
	soonest  = 2 * time.Second  // minimum delay, so that the answer gets out
	patience = 25 * time.Minute // how long after the planned time the machine may still be up

	login   = "org.freedesktop.login1"
	manager = login + ".Manager."
)

// machine locates logind and the kernel's files. Tests use their own.
type machine struct {
	bus    string // socket
	bootID string // file
	root   string

	rootObeysSince int // the first version of systemd in which inhibitors bind root
}

var here = machine{bus: bus.Socket, bootID: "/proc/sys/kernel/random/boot_id", root: "/", rootObeysSince: 257}

// NowIn is the input of now.
type NowIn struct {
	Delay    time.Duration `json:"delay" doc:"time until the restart; a delay below 2s is raised to 2s, so that the agent can still send its result" default:"0s" min:"0s" max:"168h"`
	Message  string        `json:"message" doc:"message for logged-in users" max:"512"`
	Wait     bool          `json:"wait" doc:"do not return until the machine is back online; the delay counts towards the call's timeout (default 30m)"`
	DryRun   bool          `json:"dry_run" doc:"only show what would change"`
	IfWanted bool          `json:"if_wanted" doc:"restart only if reboot.status says that a restart is wanted; without force or delay, wait for running jobs first, and obey inhibitors"`
	Force    bool          `json:"force" doc:"restart even if a program blocks it with an inhibitor, or a diskless node cannot boot, and do not wait for running jobs"`
}

// isRoutine reports whether the reboot gives way to running work.
func (in NowIn) isRoutine() bool { return in.IfWanted && !in.Force && in.Delay == 0 }

// Planned is the answer of now, and of a call that waited.
type Planned struct {
	Changed   bool       `json:"changed" doc:"whether the machine will restart or has restarted; in a dry run, whether it would"`
	At        *time.Time `json:"at,omitempty" doc:"when it restarts"`
	Back      bool       `json:"back,omitempty" doc:"whether it has restarted and is back"`
	BootID    string     `json:"boot_id,omitempty" doc:"the boot id after the restart"`
	BootedAt  *time.Time `json:"booted_at,omitempty" doc:"the boot time after the restart"`
	Seconds   float64    `json:"seconds,omitempty" doc:"time from the call until the agent had started again"`
	For       []string   `json:"for,omitempty" doc:"with if_wanted: the packages that need the restart"`
	Overrides []string   `json:"overrides,omitempty" doc:"inhibitors that the restart ignores, because force is set, or because systemd is older than version 257 and this call does not wait for them"`
	WaitsFor  []string   `json:"waits_for,omitempty" doc:"in a dry run: the running jobs and inhibitors that would finish before the restart"`
	Kills     []string   `json:"kills,omitempty" doc:"the jobs that were running when the restart was planned, except read-only ones; the restart kills those that do not finish in time"`
	VNFS      string     `json:"vnfs,omitempty" doc:"on a node that was provisioned at this boot: the capsule that it runs now"`
}

// bootNote is the note that a waiting call saves.
type bootNote struct {
	Boot  string    `json:"boot"`  // the boot id during the call
	Begun time.Time `json:"begun"` // when the call began
	At    time.Time `json:"at"`    // when the restart is planned
	// InitStart is the result of readInitStart during the call.
	InitStart string `json:"init_start,omitempty"`
	// Kills is Planned.Kills.
	Kills []string `json:"kills,omitempty"`
}

func (m machine) now(ctx context.Context, env *module.Env, in NowIn) (Planned, error) {
	begun := time.Now()
	reboot := turn.FindCall(ctx).BeginReboot(in.isRoutine())
	defer reboot.Finish()
	if in.isRoutine() && !in.DryRun {
		var release func()
		ctx, release = reboot.WithCancel(ctx)
		defer release()
	}

	for {
		out, err := m.planRestart(ctx, env, in, reboot, begun)
		if !errors.Is(err, errWaited) {
			return out, err
		}
	}
}

// errWaited means that planRestart has waited for an inhibitor, whose program may have changed what it had checked.
var errWaited = errors.New("the restart was delayed by an inhibitor")

// planRestart makes all checks, and then plans the restart.
func (m machine) planRestart(
	ctx context.Context, env *module.Env, in NowIn, reboot turn.Reboot, begun time.Time,
) (Planned, error) {
	out := Planned{Changed: true}
	var err error
	if in.IfWanted {
		if out.Changed, out.For, err = m.checkWanted(ctx, env, in); err != nil || !out.Changed {
			return Planned{}, err
		}
	}
	if in.DryRun {
		out.WaitsFor, out.Kills = reboot.ListWork()
	} else if out.Kills, err = reboot.AwaitWork(ctx); err != nil {
		return Planned{}, err
	}

	if err := nextstart.Refuse(ctx); err != nil {
		return Planned{}, err
	}
	if err := refuseBadBoot(ctx, in); err != nil {
		return Planned{}, err
	}
	l, err := m.dial(ctx)
	if err != nil {
		return Planned{}, err
	}
	defer l.Close()

	var strong []string
	if out.Overrides, strong, err = l.inhibitors(ctx); err != nil {
		return Planned{}, err
	}
	isBlocked := len(strong) > 0 && l.version(ctx) >= m.rootObeysSince
	givesWay := len(strong) > 0 && in.isRoutine() && !isRestartImminent(reboot)
	switch {
	case isBlocked && !in.Force:
		return Planned{}, call.Errorf(call.Failed, "the restart is blocked by %s; try again later, or use force=true",
			strings.Join(strong, " and "))
	case givesWay && in.DryRun:
		out.WaitsFor = append(out.WaitsFor, strong...)
		out.Overrides = nil
	case givesWay:
		if err := l.awaitInhibitors(ctx, reboot, strong); err != nil {
			return Planned{}, err
		}
		return Planned{}, errWaited
	}

	delay := in.Delay
	if in.isRoutine() { // It shares a restart that is due, and must not cut that one's delay short.
		delay = time.Until(reboot.FindDueRestart())
	}
	at := time.Now().Add(max(delay, soonest)).UTC().Truncate(time.Millisecond)
	out.At = &at
	if in.DryRun {
		return out, nil
	}
	if in.Wait {
		if err := m.note(env, bootNote{Begun: begun, At: at, Kills: out.Kills}); err != nil {
			return Planned{}, err
		}
	}
	plan := l.schedule
	if isBlocked {
		plan = l.force
	}
	if err := plan(ctx, at, in.Message); err != nil {
		return Planned{}, fmt.Errorf("schedule the restart: %w", err)
	}
	reboot.Plan(at, in.Wait)
	if in.Wait {
		return Planned{}, module.ErrLater
	}
	return out, nil
}

// checkWanted is wanted, but a routine reboot first lets package changes finish. It keeps no lock afterwards, since it
// may then wait for a list that has a package step to come.
func (m machine) checkWanted(ctx context.Context, env *module.Env, in NowIn) (bool, []string, error) {
	if in.isRoutine() && !in.DryRun {
		unlock, err := turn.Lock(ctx, "packages")
		if err != nil {
			return false, nil, err
		}
		defer unlock()
	}
	return m.wanted(ctx, env)
}

// note saves n with the current boot id, for resume.
func (m machine) note(env *module.Env, n bootNote) error {
	if env.Keep == nil {
		return call.Errorf(call.Failed, "this agent keeps no journal on disk, so it cannot report a result after a "+
			"restart; omit wait=true")
	}
	var err error
	if n.Boot, err = m.boot(); err != nil {
		return err
	}
	n.InitStart = m.readInitStart()
	b, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return env.Keep(b)
}

// boot returns the kernel's current boot id (random(4)).
func (m machine) boot() (string, error) {
	b, err := os.ReadFile(m.bootID)
	if err != nil {
		return "", fmt.Errorf("read the boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// readInitStart returns when process 1 started, in ticks since the kernel's boot (proc_pid_stat(5)), or "".
func (m machine) readInitStart() string {
	const startField = 19 // It counts from the field after the program's name, which may contain spaces.

	stat, _ := os.ReadFile(filepath.Join(m.root, "proc/1/stat")) // If it is hidden, the boot id decides alone.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= startField {
		return ""
	}
	return fields[startField]
}

// resume answers a waiting call after the agent has restarted.
func (m machine) resume(ctx context.Context, _ *module.Env, note []byte) (any, error) {
	var n bootNote
	if err := json.Unmarshal(note, &n); err != nil || n.Boot == "" {
		return nil, call.Errorf(call.Unknown, "cannot read the saved state of this call, so it is not known whether "+
			"the machine restarted")
	}
	boot, err := m.boot()
	if err != nil {
		return nil, err
	}
	initStart := m.readInitStart()
	hasNewInit := initStart != "" && n.InitStart != "" && initStart != n.InitStart
	if boot == n.Boot && !hasNewInit {
		if time.Now().Before(n.At.Add(patience)) {
			turn.FindCall(ctx).RestoreRestart(n.At)
			return nil, module.ErrLater // only the agent has restarted; the reboot is still to come
		}
		return nil, call.Errorf(call.Failed, "the machine has not restarted: the restart was planned for %s, but "+
			"only the agent has restarted", n.At.UTC().Format(time.RFC3339))
	}
	out := Planned{Changed: true, Back: true, BootID: boot, Kills: n.Kills}
	out.Seconds = max(0, time.Since(n.Begun).Round(time.Millisecond).Seconds())
	if at, err := m.bootedAt(); err == nil {
		out.BootedAt = &at
	}
	return out, nil
}

// DescribeReimage returns the answer that an overlord gives for a node which has lost its note. It has no times, so
// the answers of a whole stage fold into one.
func DescribeReimage(note []byte, capsule string) Planned {
	var n bootNote
	_ = json.Unmarshal(note, &n) // A malformed note names no jobs.
	return Planned{Changed: true, Back: true, Kills: n.Kills, VNFS: capsule}
}

func (m machine) bootedAt() (time.Time, error) { return uptime.ReadBootTime("/proc") }

// CancelIn is the input of cancel.
type CancelIn struct {
	DryRun bool `json:"dry_run" doc:"only show what would change"`
}

// Cancelled is the answer of cancel.
type Cancelled struct {
	Changed bool       `json:"changed" doc:"whether a restart or halt was planned, or a reboot was waiting"`
	Kind    string     `json:"kind,omitempty" doc:"what was planned: reboot, poweroff or halt"`
	At      *time.Time `json:"at,omitempty" doc:"the planned time"`
	Waiting []string   `json:"waiting,omitempty" doc:"the reboot jobs that were still waiting for other work to finish; these jobs fail"`
}

func (m machine) cancel(ctx context.Context, _ *module.Env, in CancelIn) (Cancelled, error) {
	// This comes first, so that no waiting reboot plans its restart unseen.
	waiting := turn.FindCall(ctx).CancelWaitingReboots(in.DryRun)

	l, err := m.dial(ctx)
	if err != nil {
		return Cancelled{}, err
	}
	defer l.Close()
	kind, at, err := l.planned(ctx)
	if err != nil || at == nil {
		return Cancelled{Changed: waiting != nil, Waiting: waiting}, err
	}
	out := Cancelled{Changed: true, Kind: kind, At: at, Waiting: waiting}
	if !in.DryRun {
		if out.Changed, err = l.cancel(ctx); err != nil {
			return Cancelled{}, fmt.Errorf("cancel the restart: %w", err)
		}
		if out.Changed {
			turn.FindCall(ctx).CancelRestart()
		}
		out.Changed = out.Changed || waiting != nil
	}
	return out, nil
}

// Status is the answer of status.
type Status struct {
	BootID     string     `json:"boot_id" doc:"id of this boot"`
	BootedAt   time.Time  `json:"booted_at" doc:"the boot time"`
	Planned    string     `json:"planned,omitempty" doc:"what is planned: reboot, poweroff or halt"`
	At         *time.Time `json:"at,omitempty" doc:"the planned time"`
	Wanted     bool       `json:"wanted" doc:"whether updated packages need a restart"`
	For        []string   `json:"for,omitempty" doc:"the packages that need a restart"`
	Inhibitors []string   `json:"inhibitors,omitempty" doc:"programs that block a restart, with their reasons"`
}

func (m machine) status(ctx context.Context, env *module.Env, _ struct{}) (Status, error) {
	var out Status
	var err error
	if out.BootID, err = m.boot(); err != nil {
		return Status{}, err
	}
	if out.BootedAt, err = m.bootedAt(); err != nil {
		return Status{}, fmt.Errorf("read the boot time: %w", err)
	}
	if out.Wanted, out.For, err = m.wanted(ctx, env); err != nil {
		return Status{}, err
	}
	l, err := m.dial(ctx)
	if errors.As(err, new(*call.Error)) {
		return out, nil // without logind, no restart can be planned
	}
	if err != nil {
		return Status{}, err
	}
	defer l.Close()
	if out.Inhibitors, _, err = l.inhibitors(ctx); err != nil {
		return Status{}, err
	}
	out.Planned, out.At, err = l.planned(ctx)
	return out, err
}

// logind is a connection to systemd-logind.
type logind struct {
	*dbus.Conn
	root dbus.BusObject
}

func (m machine) dial(ctx context.Context) (*logind, error) {
	conn, err := bus.Dial(ctx, m.bus)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return nil, call.Errorf(call.Failed, "this machine has no systemd-logind: no D-Bus is listening at %s", m.bus)
	case err != nil:
		return nil, fmt.Errorf("connect to systemd-logind: %w", err)
	}
	l := &logind{conn, conn.Object(login, "/org/freedesktop/login1")}
	if _, _, err := l.planned(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return l, nil
}

// schedule lets logind restart the machine. The plan replaces an earlier one.
func (l *logind) schedule(ctx context.Context, at time.Time, message string) error {
	if err := l.ask(ctx, "SetWallMessage", nil, message, true); err != nil {
		return fmt.Errorf("notify logged-in users: %w", err)
	}
	if err := l.ask(ctx, "ScheduleShutdown", nil, "reboot", uint64(at.UnixMicro())); err != nil {
		return err
	}
	_, err := l.stopForced(ctx)
	return err
}

// cancel takes back a planned restart, forced or not, and reports whether there was one.
func (l *logind) cancel(ctx context.Context) (bool, error) {
	forced, err := l.stopForced(ctx)
	var scheduled bool
	if err == nil {
		err = l.ask(ctx, "CancelScheduledShutdown", []any{&scheduled})
	}
	return forced || scheduled, err
}

// ask calls a method of logind's Manager interface. The bus starts logind if necessary.
func (l *logind) ask(ctx context.Context, method string, to []any, args ...any) error {
	c := l.root.CallWithContext(ctx, manager+method, 0, args...)
	if c.Err != nil {
		return await.OrCause(ctx, c.Err)
	}
	if len(to) == 0 {
		return nil
	}
	return c.Store(to...)
}

// planned returns the kind and time of the scheduled shutdown. at is nil if there is none.
func (l *logind) planned(ctx context.Context) (kind string, at *time.Time, err error) {
	var v dbus.Variant
	c := l.root.CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", 0, login+".Manager", "ScheduledShutdown")
	if err := c.Store(&v); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return "", nil, cause
		}
		if e, ok := errors.AsType[dbus.Error](err); ok && (strings.HasSuffix(e.Name, ".ServiceUnknown") || strings.Contains(e.Name, ".Spawn.")) {
			return "", nil, call.Errorf(call.Failed, "this machine has no systemd-logind")
		}
		return "", nil, fmt.Errorf("query systemd-logind for a scheduled shutdown: %w", err)
	}
	pair, ok := v.Value().([]any)
	if !ok || len(pair) != 2 {
		return "", nil, call.Errorf(call.Failed, "unexpected response %s from systemd-logind to the query for a "+
			"scheduled shutdown", v)
	}
	kind, _ = pair[0].(string)
	us, _ := pair[1].(uint64)
	if kind == "" || us == 0 || us == ^uint64(0) {
		if at = l.forced(ctx); at != nil {
			return "reboot", at, nil
		}
		return "", nil, nil
	}
	return kind, new(time.UnixMicro(int64(us)).UTC()), nil
}
