// Package service lists, starts, stops and enables systemd units. It uses D-Bus, and systemctl only for init scripts.
// A method that starts or stops a unit waits for systemd's job to finish.
package service

import (
	"context"
	"time"

	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "service", Missing: here.missing,
	Doc: "Manages systemd units. A name without a suffix means a service: sshd is sshd.service. Each method waits " +
		"until systemd has finished the operation, and then checks the outcome; settle=0 skips that check. " +
		"If the call times out first, systemd still continues the " +
		"operation. If unit files, drop-ins or fstab have changed, the methods start, restart, reload and enable " +
		"run daemon-reload first. You can also restart or stop the agent's own unit. After a restart, the new agent " +
		"process sends the result. For a stop, the agent responds as soon as systemd has begun to stop it. " +
		"The agent refuses to restart itself, even in a dry run, if it could not start again with its current " +
		"configuration and other files. On a machine without systemd, every method returns an error.",
	Methods: []module.Method{
		module.Func("status", "Shows the state of one unit.", module.Read, here.status, module.MethodOptions{}),
		module.Func("list", "Lists units, by name.", module.Read, here.list, module.MethodOptions{}),
		module.Func("stale", "Lists the running services that still use a replaced or removed program or library, and "+
			"so need a restart. It does not see scripts, or files in /tmp, /var/tmp and /run.",
			module.Read, here.stale, module.MethodOptions{}),
		module.Func("start", "Starts a unit if it is not running.", module.Change, here.start, actTime),
		module.Func("stop", "Stops a unit if it is running.", module.Change, here.stop, actTime),
		module.Func("restart", "Stops and starts a unit.", module.Change, here.restart, module.MethodOptions{Timeout: actTime.Timeout, Resume: here.resume}),
		module.Func("reload", "Reloads the configuration of a running unit.", module.Change, here.reload, actTime),
		module.Func("enable", "Enables a unit at boot.", module.Change, here.enable, module.MethodOptions{}),
		module.Func("disable", "Disables a unit at boot.", module.Change, here.disable, module.MethodOptions{}),
		module.Func("daemon_reload", "Reloads all unit files, as systemctl daemon-reload does.", module.Change, here.daemonReload, module.MethodOptions{}),
	},
}

// actTime allows for a stop and a start. By default, systemd gives a unit 90 s for each.
var actTime = module.MethodOptions{Timeout: 3*time.Minute + 10*time.Second}

// Which is the input of methods about one unit.
type Which struct {
	Name string `json:"name" doc:"the unit; a name without a suffix means NAME.service" required:"true" min:"1" max:"255" pattern:"[A-Za-z0-9:_.\\\\@-]+"`
}

// Status is the state of one unit (org.freedesktop.systemd1(5)).
type Status struct {
	Name        string     `json:"name" doc:"the unit, with its suffix"`
	Description string     `json:"description" doc:"the unit's description"`
	Running     bool       `json:"running" doc:"whether it is active or reloading"`
	Active      string     `json:"active" doc:"active, reloading, inactive, failed, activating, deactivating or maintenance"`
	Sub         string     `json:"sub" doc:"the detailed state, such as running or exited"`
	Load        string     `json:"load" doc:"the unit's load state, such as loaded, masked or error"`
	Enabled     string     `json:"enabled" doc:"its state at boot: enabled, disabled, static, masked …; empty if it has no file"`
	File        string     `json:"file,omitempty" doc:"its file"`
	NeedsReload bool       `json:"needs_daemon_reload,omitempty" doc:"whether its unit files have changed since the last daemon-reload"`
	Since       *time.Time `json:"since,omitempty" doc:"when it entered its current active state"`
	PID         uint32     `json:"pid,omitempty" doc:"the main process of a service"`
	MemoryBytes uint64     `json:"memory_bytes,omitempty" doc:"memory of a service, where the kernel counts it"`
	Tasks       uint64     `json:"tasks,omitempty" doc:"tasks of a service, where the kernel counts them"`
	Restarts    uint32     `json:"restarts,omitempty" doc:"number of automatic restarts"`
	Result      string     `json:"result,omitempty" doc:"why a service failed: exit-code, signal, timeout …"`
	ExitStatus  int32      `json:"exit_status,omitempty" doc:"exit status or signal of a service's main process, if it is not 0"`
}

// ListIn is the input of list.
type ListIn struct {
	Pattern string `json:"pattern" doc:"only units whose names match this glob; a glob without a suffix matches services, or with state=failed units of every type" default:"*" max:"255"`
	State   string `json:"state" doc:"only units in this state, such as active, failed, running, enabled or disabled" max:"64"`
	Files   bool   `json:"files" doc:"include installed units that are not loaded"`
}

// Units is the answer of list.
type Units struct {
	Units []Unit `json:"units" doc:"the units, by name; at most 3000"`
	Cut   int    `json:"cut,omitempty" doc:"number of units omitted from the list"`
}

// Unit is an entry of Units.
type Unit struct {
	Name        string `json:"name" doc:"the unit, with its suffix"`
	Description string `json:"description,omitempty" doc:"the unit's description"`
	Load        string `json:"load,omitempty" doc:"the unit's load state; empty when it is not loaded"`
	Active      string `json:"active,omitempty" doc:"the unit's state, such as active, inactive or failed; empty when it is not loaded"`
	Sub         string `json:"sub,omitempty" doc:"the detailed state"`
	Enabled     string `json:"enabled,omitempty" doc:"its state at boot"`
}

// ActIn is the input of start, restart and reload.
type ActIn struct {
	Which
	DryRun bool `json:"dry_run" doc:"only show what would change"`
	Settling
}

// StopIn is the input of stop.
type StopIn struct {
	ActIn
	Triggers bool `json:"triggers" doc:"also stop the sockets and paths that would start it again, and name them in also. A client sets it unless you give false; an active one then makes the call fail before it stops anything"`
}

// Effects is a part of the answers of the methods that start or stop a unit.
type Effects struct {
	Also        []string `json:"also,omitempty" doc:"other units that the operation includes, such as parts and dependent units"`
	LeftRunning []uint32 `json:"left_running,omitempty" doc:"processes that a stopped unit has left on purpose, as with KillMode=process"`
}

// Settling is an input of the methods that start or stop a unit.
type Settling struct {
	Settle time.Duration `json:"settle" doc:"how long the unit must keep its new state after it was started, reloaded or stopped; 0 skips this check and trusts systemd's result" default:"2s" min:"0s" max:"1h"`
}

// Acted is the answer of start, stop, restart and reload. After a dry run it holds the current state.
type Acted struct {
	Name    string `json:"name" doc:"the unit, with its suffix"`
	Changed bool   `json:"changed" doc:"whether anything was done, or would be"`
	Active  string `json:"active" doc:"its state afterwards: active, inactive, failed …"`
	Sub     string `json:"sub" doc:"the detailed state"`
	Result  string `json:"result,omitempty" doc:"why a service failed"`
	Warning string `json:"warning,omitempty" doc:"set if a timer or an automount can start the stopped unit later, or the timeout cut the check short"`
	Effects

	DaemonReload bool `json:"daemon_reload,omitempty" doc:"whether the method first ran daemon-reload because unit files had changed, or would run it"`
}

// DaemonReloadIn is the input of daemon_reload.
type DaemonReloadIn struct {
	DryRun bool `json:"dry_run" doc:"only show what would change"`
}

// Reloaded is the answer of daemon_reload.
type Reloaded struct {
	Changed bool `json:"changed" doc:"whether systemd reloaded its unit files, or would reload them"`
}

// EnableIn is the input of enable.
type EnableIn struct {
	Which
	Now    bool `json:"now" doc:"also start the unit now (service.enable), or stop it now (service.disable)"`
	DryRun bool `json:"dry_run" doc:"only show what would change"`
	Settling
}

// DisableIn is the input of disable.
type DisableIn struct {
	EnableIn
	Triggers bool `json:"triggers" doc:"also disable the sockets and paths that can start it, and stop them with now=true"`
}

// Enabled is the answer of enable and disable.
type Enabled struct {
	Name    string   `json:"name" doc:"the unit, with its suffix"`
	Changed bool     `json:"changed" doc:"whether anything was done, or would be"`
	Enabled string   `json:"enabled" doc:"whether the unit is enabled at boot after the call, such as enabled or disabled"`
	Links   []string `json:"links,omitempty" doc:"links that were created or removed; unknown in a dry run"`
	Active  string   `json:"active" doc:"its state afterwards"`
	Warning string   `json:"warning,omitempty" doc:"set if a timer, socket, path or upholding unit can still start a disabled one, or the timeout cut the check short"`
	Effects

	DaemonReload bool `json:"daemon_reload,omitempty" doc:"whether the method first ran daemon-reload because unit files had changed, or would run it"`
}

func (m machine) status(ctx context.Context, _ *module.Env, in Which) (Status, error) {
	s, err := m.dial(ctx)
	if err != nil {
		return Status{}, err
	}
	defer s.conn.Close()
	u, err := s.load(ctx, in.Name)
	if err != nil {
		return Status{}, err
	}
	return u.status(ctx)
}

func (m machine) list(ctx context.Context, _ *module.Env, in ListIn) (Units, error) {
	s, err := m.dial(ctx)
	if err != nil {
		return Units{}, err
	}
	defer s.conn.Close()
	return s.list(ctx, in)
}

func (m machine) start(ctx context.Context, env *module.Env, in ActIn) (Acted, error) {
	return m.act(ctx, env, StopIn{ActIn: in}, start)
}

func (m machine) stop(ctx context.Context, env *module.Env, in StopIn) (Acted, error) {
	return m.act(ctx, env, in, stop)
}

func (m machine) restart(ctx context.Context, env *module.Env, in ActIn) (Acted, error) {
	return m.act(ctx, env, StopIn{ActIn: in}, restart)
}

func (m machine) reload(ctx context.Context, env *module.Env, in ActIn) (Acted, error) {
	return m.act(ctx, env, StopIn{ActIn: in}, reload)
}

func (m machine) enable(ctx context.Context, _ *module.Env, in EnableIn) (Enabled, error) {
	return m.enabling(ctx, DisableIn{EnableIn: in}, true)
}

func (m machine) disable(ctx context.Context, _ *module.Env, in DisableIn) (Enabled, error) {
	return m.enabling(ctx, in, false)
}
