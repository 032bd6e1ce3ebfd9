package modules

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/sys/bus"
	"dominion/module"
)

func reboot() funcd.Module {
	return funcd.Module{
		Name: "reboot", Version: "0.0.1", APIVersion: "0.0.1", Doc: "Restarts the machine.",
		Missing: func() string {
			if _, err := os.Stat(bus.Socket); err != nil {
				return "this machine has no systemd-logind, which is required to reboot it"
			}
			return ""
		},
		Methods: []funcd.Method{{
			Name: "reboot", Doc: "Restarts the machine; returns 0, or 1 on failure.", Effect: module.Destroy,
			Args: []funcd.Arg{
				{Name: "when", Type: "string", Optional: true, Default: "now", Doc: "now, minutes from now (+5), or the time (23:15)"},
				{Name: "message", Type: "string", Optional: true, Default: "", Doc: "message for logged-in users"},
			},
			Run: func(ctx context.Context, env *funcd.Env, args []any) (any, error) {
				a := funcd.Args(args)
				delay, ok := until(a.Text(0, "now"), time.Now())
				if !ok {
					return failureValue(env, call.Errorf(call.Invalid, "%q is not a valid reboot time; use a value "+
						"such as now, +5 or 23:15", a.Text(0, "")), 1)
				}
				if err := env.Call(ctx, "reboot.now", map[string]any{"delay": delay.String(), "message": a.Text(1, "")}, nil); err != nil {
					return failureValue(env, err, 1)
				}
				return 0, nil
			},
		}},
	}
}

// until parses a time as shutdown(8) does, and returns the delay from now.
func until(when string, now time.Time) (time.Duration, bool) {
	when = strings.TrimSpace(when)
	if when == "now" {
		return 0, true
	}
	if n, err := strconv.ParseUint(strings.TrimPrefix(when, "+"), 10, 27); err == nil { // more minutes overflow a Duration
		return time.Duration(n) * time.Minute, true
	}
	t, err := time.Parse("15:04", when)
	if err != nil {
		return 0, false
	}
	at := time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), 0, 0, now.Location())
	if !at.After(now) {
		at = time.Date(now.Year(), now.Month(), now.Day()+1, t.Hour(), t.Minute(), 0, 0, now.Location())
	}
	return at.Sub(now), true
}
