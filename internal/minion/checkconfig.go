package minion

import (
	"context"
	"fmt"

	"dominion/call"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/check"
	"dominion/internal/modules/command"
)

// Checks limits the Nagios plugins of a machine.
type Checks struct {
	// User that all Nagios plugins run as, including the plugins of event rules. With `root`, whoever may call
	// `check.run` with any arguments is root.
	// Default: `nobody` for orders, and the agent's user for rules. Example: `nagios`.
	User string `yaml:"user"`
	// Plugins that orders may run with any arguments. If this key or `commands` is set, orders may run only what the
	// two keys list.
	// Default: all. Example: `[check_load, check_users]`.
	Plugins []string `yaml:"plugins" null:"empty"`
	// Plugins that orders may run only with exactly these arguments. Write each command line as one string, or as a
	// list of words.
	// Default: none. Example: `["check_disk -w 10% -c 5%"]`.
	Commands []rules.Command `yaml:"commands" null:"empty"`
}

// Check validates the keys. The error names the key at fault.
func (c Checks) Check() error {
	for _, name := range c.Plugins {
		if !check.NameShape().MatchString(name) {
			return fmt.Errorf("checks: plugins: %q is not a valid plugin name; list command lines with arguments "+
				"under commands", name)
		}
	}
	for _, line := range c.Commands {
		if len(line.Words) == 0 || !check.NameShape().MatchString(line.Words[0]) {
			return fmt.Errorf("checks: commands: %q does not begin with the name of a plugin", line.Words)
		}
	}
	return nil
}

// Warnings describes what keeps the plugins from running on this machine. The user may be added later.
func (c Checks) Warnings(ctx context.Context) []string {
	if c.User == "" {
		return nil
	}
	if err := command.CheckUser(ctx, c.User); err != nil {
		return []string{"checks: user: " + call.DetailOf(err) + "; no plugin would run"}
	}
	return nil
}

// plugins returns the plugins in dir, or in the usual directories if dir is empty.
func (c Checks) plugins(dir string) check.Plugins {
	p := check.Plugins{Dir: dir, User: c.User}
	if dir == "" {
		p.Dir, p.Fallback = check.DefaultDir, check.Lib64Dir
	}
	if c.Plugins != nil || c.Commands != nil {
		p.Allowed = &check.Allowed{Plugins: c.Plugins}
		for _, line := range c.Commands {
			p.Allowed.Commands = append(p.Allowed.Commands, line.Words)
		}
	}
	return p
}
