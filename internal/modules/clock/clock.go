// Package clock reports a machine's time, whether its clock is synchronised, and its offset from a time
// server. It never sets the clock.
package clock

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"dominion/module"
)

// Module is the module's method table.
var Module = module.Module{
	Name: "time",
	Doc:  "Shows the machine's clock and time zone. It changes nothing.",
	Methods: []module.Method{
		module.Func("status", "Shows the time, the time zone, and whether the clock is synchronised.", module.Read, here.status, module.MethodOptions{}),
		module.Func("offset", "Measures the clock's offset from a time server.", module.Read, offset, module.MethodOptions{}),
	},
}

// Status is the answer of status.
type Status struct {
	Time           time.Time `json:"time" doc:"the current time, in UTC"`
	Zone           string    `json:"zone" doc:"the time zone, such as Europe/Berlin; empty when only its rules are known"`
	Abbreviation   string    `json:"abbreviation" doc:"the zone's current abbreviation, such as CEST"`
	OffsetSeconds  int       `json:"offset_seconds" doc:"the zone's current offset from UTC"`
	Synchronised   bool      `json:"synchronised" doc:"whether the kernel reports the clock as synchronised, for example by chrony"`
	MaxErrorMillis float64   `json:"max_error_millis,omitempty" doc:"the largest possible error, as the time service estimates it"`
}

// machine locates the time zone files. Tests use another root.
type machine struct{ root string }

var here = machine{"/"}

type none struct{}

func (m machine) status(context.Context, *module.Env, none) (Status, error) {
	var t unix.Timex // without modes, Adjtimex only reads
	state, err := unix.Adjtimex(&t)
	if err != nil {
		return Status{}, fmt.Errorf("read the kernel's clock status: %w", err)
	}
	now := time.Now().UTC().Truncate(time.Millisecond)
	s := Status{Time: now, Synchronised: state != unix.TIME_ERROR && t.Status&unix.STA_UNSYNC == 0}
	if s.Synchronised {
		s.MaxErrorMillis = float64(t.Maxerror) / 1000
	}
	zone, name, err := m.zone()
	if err != nil {
		return Status{}, err
	}
	s.Zone = name
	s.Abbreviation, s.OffsetSeconds = now.In(zone).Zone()
	return s, nil
}

const maxZone = 1 << 20 // bytes of a zone file; real ones have a few thousand

// zone reads /etc/localtime (localtime(5)), because time.Local stays the zone that the agent started with.
func (m machine) zone() (*time.Location, string, error) {
	file := filepath.Join(m.root, "etc/localtime")
	f, err := os.Open(file)
	if os.IsNotExist(err) {
		return time.UTC, "UTC", nil
	}
	if err != nil {
		return nil, "", fmt.Errorf("read the time zone: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxZone))
	if err != nil {
		return nil, "", fmt.Errorf("read the time zone: %w", err)
	}
	name := ""
	if to, err := os.Readlink(file); err == nil {
		_, name, _ = strings.Cut(to, "zoneinfo/")
	}
	if name == "" {
		text, err := os.ReadFile(filepath.Join(m.root, "etc/timezone")) // Debian only
		if err == nil && len(text) < 256 {
			name = strings.TrimSpace(string(text))
		}
	}
	zone, err := time.LoadLocationFromTZData(name, b)
	if err != nil {
		return nil, "", fmt.Errorf("read the time zone %s: %w", file, err)
	}
	return zone, name, nil
}
