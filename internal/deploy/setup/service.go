package setup

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"dominion/internal/sys/await"
	"dominion/internal/sys/place"
	"dominion/packaging"
)

const packagedProgram = "/usr/bin/dominion"

// HasSystemd reports whether systemd runs this machine.
func HasSystemd() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

// Service is one of our units.
type Service struct {
	Unit string                           // such as dominion-minion.service
	Did  func(format string, args ...any) // called for each change
	Then string                           // what to do after a failed start is mended; empty: run this again
}

func run(ctx context.Context, name string, args ...string) (string, error) {
	var problem bytes.Buffer
	cmd := exec.CommandContext(ctx, name, args...) //nolint:gosec // systemd's tools, with our own words
	cmd.Stderr = &problem
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, bytes.TrimSpace(problem.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

// Property returns a property from systemctl show, or "" if that fails.
func (s Service) Property(ctx context.Context, name string) string {
	out, _ := run(ctx, "systemctl", "show", "-p", name, s.Unit)
	return strings.TrimPrefix(out, name+"=")
}

// Running reports whether the daemon is running.
func (s Service) Running(ctx context.Context) bool { return s.Property(ctx, "ActiveState") == "active" }

// Systemctl runs a systemctl command, such as stop, on the unit.
func (s Service) Systemctl(ctx context.Context, verb string) error {
	_, err := run(ctx, "systemctl", verb, s.Unit)
	return err
}

// Start installs, enables and starts the unit, and skips the steps that are already done. With restart, it
// restarts a running daemon.
func (s Service) Start(ctx context.Context, restart bool) error {
	if err := s.Install(ctx); err != nil {
		return err
	}
	if s.Property(ctx, "UnitFileState") != "enabled" {
		if err := s.Systemctl(ctx, "enable"); err != nil {
			return err
		}
		s.Did("enabled %s", s.Unit)
	}
	if !restart && s.Running(ctx) {
		return nil
	}
	if _, err := run(ctx, "systemctl", "daemon-reload"); err != nil { // the unit or a drop-in may have been edited
		return err
	}
	if err := s.Systemctl(ctx, "restart"); err != nil {
		return err
	}
	s.Did("started %s", s.Unit)
	return nil
}

// Install installs the unit and the program, unless systemd knows the unit.
func (s Service) Install(ctx context.Context) error {
	if s.Property(ctx, "LoadState") != "not-found" {
		return nil
	}
	program, err := s.installProgram()
	if err != nil {
		return fmt.Errorf("install the program: %w", err)
	}
	text, err := packaging.Files.ReadFile("systemd/" + s.Unit)
	if err != nil {
		return err
	}
	path := "/etc/systemd/system/" + s.Unit
	if err := write(path, bytes.ReplaceAll(text, []byte(packaging.Program), []byte(program)), place.As{}); err != nil {
		return err
	}
	s.Did("wrote %s", path)
	_, err = run(ctx, "systemctl", "daemon-reload")
	return err
}

// installProgram returns a permanent path of this program. A service must not run from a checkout or a
// download folder, where users other than root may replace the file.
func (s Service) installProgram() (string, error) {
	self, err := os.Executable()
	if resolved, _ := filepath.EvalSymlinks(packaging.Program); err != nil || self == packagedProgram || self == resolved {
		return self, err
	}
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return "", err
	}
	if old, err := os.ReadFile(packaging.Program); err == nil && bytes.Equal(old, program) { // for an earlier unit
		return packaging.Program, nil
	}
	if err := write(packaging.Program, program, place.As{Mode: new(fs.FileMode(0o755)), Fresh: true}); err != nil {
		return "", err
	}
	s.Did("installed %s", packaging.Program)
	return packaging.Program, nil
}

// Await waits until ready returns true. If the daemon exits or a minute passes, the error quotes its log.
func (s Service) Await(ctx context.Context, ready func() bool) error {
	for began := time.Now(); !ready(); {
		if !s.Running(ctx) || time.Since(began) > time.Minute {
			_, _ = run(ctx, "journalctl", "--sync") // without a journal the message is only shorter
			log, _ := run(ctx, "journalctl", "-u", s.Unit, "-n", "6", "-o", "cat")
			return fmt.Errorf("%s is not ready; fix the cause and %s. Last lines of journalctl -u %[1]s:\n%[3]s",
				s.Unit, cmp.Or(s.Then, "run this again"), log)
		}
		if err := await.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// Notify sets the line that systemctl status shows, as sd_notify(3) does. socket is the value of
// NOTIFY_SOCKET. After a failure the old line stays.
func Notify(socket, status string) {
	if socket == "" {
		return
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return
	}
	_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = conn.Write([]byte("STATUS=" + status))
	_ = conn.Close()
}
