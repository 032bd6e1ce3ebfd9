package bmc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// ipmitool is the driver for IPMI 2.0.
type ipmitool struct{ Controller }

func (t ipmitool) state(ctx context.Context) (State, error) {
	out, err := t.run(ctx, "status")
	switch {
	case err != nil:
		return "", err
	case strings.Contains(out, "Chassis Power is on"):
		return On, nil
	case strings.Contains(out, "Chassis Power is off"):
		return Off, nil
	}
	return "", fmt.Errorf("ipmitool did not report a power state: %s", t.quote(out))
}

func (t ipmitool) turn(ctx context.Context, to State) error {
	_, err := t.run(ctx, string(to))
	return err
}

// planCycle has nothing to find out, since IPMI demands both "power down" and "power up" of every chassis.
func (ipmitool) planCycle(context.Context) (func(context.Context) error, error) { return nil, nil }

func (ipmitool) pollTask(context.Context) (bool, error) { return false, nil }

// run runs "ipmitool chassis power WORD" and returns its output. The password is in the environment, which
// only this user and root can read.
func (t ipmitool) run(ctx context.Context, word string) (string, error) {
	a := t.Address
	args := []string{"-I", "lanplus", "-H", a.Host, "-p", cmp.Or(a.Port, "623"), "-U", t.User, "-E", "-N", "2", "-R", "2"}
	if a.Cipher != "" {
		args = append(args, "-C", a.Cipher)
	}
	if a.Privilege != "" {
		args = append(args, "-L", strings.ToUpper(a.Privilege))
	}
	cmd := exec.CommandContext(ctx, "ipmitool", append(args, "chassis", "power", word)...) //nolint:gosec // no shell, and each value is the argument of an option
	var out firstBytes
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = []string{"IPMI_PASSWORD=" + t.Password, "LC_ALL=C"}, &out, &out, time.Second
	err := cmd.Run()
	text := strings.TrimSpace(string(out))
	switch {
	case err == nil:
		return text, nil
	case errors.Is(err, exec.ErrNotFound):
		return "", errors.New("ipmitool is missing on the overlord's host; install the package ipmitool")
	case ctx.Err() != nil:
		return "", fmt.Errorf("ipmitool: %w", context.Cause(ctx))
	case strings.Contains(text, "Address lookup"):
		return "", fmt.Errorf("the overlord cannot resolve the name %s", a.Host)
	case strings.Contains(text, "Unable to establish"):
		return "", &refusal{text: "no IPMI session: " + t.explainSession(text)}
	}
	last := "ipmitool: " + cmp.Or(t.quote(text[strings.LastIndexByte(text, '\n')+1:]), err.Error())
	if strings.Contains(last, " failed: ") && !strings.Contains(last, "Timeout") { // This is a completion code.
		return "", &refusal{text: last}
	}
	return "", errors.New(last)
}

// explainSession returns the reason that a BMC gave for refusing a session, or else the usual causes.
func (t ipmitool) explainSession(output string) string {
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "Set Session Privilege") || strings.HasPrefix(line, "Error in open session") {
			return t.quote(line)
		}
	}
	return "the BMC does not answer, or refuses the user, the password or the cipher suite"
}

// firstBytes keeps the first 4 KiB that are written to it.
type firstBytes []byte

// Write implements io.Writer.
func (b *firstBytes) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), 4<<10-len(*b))]...)
	return len(p), nil
}
