package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"dominion/internal/cli"
)

// demoTopConfig lets '*' reach the whole tree, without a question. The shell runs node scripts even if the folder is
// mounted with noexec.
const demoTopConfig = `guard: 1000
provision: {enabled: true, listen: "127.0.0.1:0", shell: /bin/sh}
`

const (
	demoScriptFile = "overlord/perceus/nodescripts/ready/all/10-greet"
	demoScript     = `#!/bin/sh
echo "echo I am $NODENAME, and I run \$(uname -s)"
`
)

const demoSteps = `- run: [uname, -sr]
- run: [df, /]
- call: test.ping
  always: true
`

const demoPython = `from func.overlord.client import Overlord

print(Overlord("*-app01", delegate=True).command.run("uname -s"))
`

// writeFiles fills the demo's directory. bin gets the names of this program.
func (d *demo) writeFiles(context.Context) error {
	// With overlord/func, func-build-map writes its copy there.
	for _, dir := range []string{"bin", "hooks.d", "overlord/func", filepath.Dir(demoScriptFile)} {
		if err := os.MkdirAll(filepath.Join(d.dir, dir), 0o700); err != nil {
			return err
		}
	}
	for _, n := range append([]cli.Name{{Name: "dominion"}}, d.a.Program.Names()...) {
		if n.Inner {
			continue
		}
		if err := os.Symlink(d.exe, filepath.Join(d.dir, "bin", n.Name)); err != nil {
			return err
		}
	}
	return errors.Join(
		d.writeFile(demoScriptFile, demoScript, 0o700),
		d.writeFile("check.yaml", demoSteps, 0o600),
		d.writeFile("example.py", demoPython, 0o600),
	)
}

func (d *demo) writeFile(name, text string, mode os.FileMode) error {
	return os.WriteFile(filepath.Join(d.dir, name), []byte(text), mode)
}

// writeConfig completes a daemon's settings, and returns their file. They keep the daemon from running the hooks and
// modules of a real installation on this computer.
func (d *demo) writeConfig(role, name, settings string) (string, error) {
	inDemo := func(dir string) string { return strconv.Quote(filepath.Join(d.dir, dir)) }
	d.confdIPs[name] = demoIP(len(d.confdIPs)) // Candidates share one port, so each needs its own address.
	lines := []string{
		fmt.Sprintf("confd: {listen: %q}", net.JoinHostPort(d.confdIPs[name], d.confdPort)),
		"modules_dir: " + inDemo("modules.d"),
	}
	if role == "overlord" {
		lines = append(lines, "listen: 127.0.0.1:0", "hooks: {dir: "+inDemo("hooks.d")+"}",
			"groups: {dir: "+inDemo("groups.d")+"}", "backup: {dir: "+inDemo("backups")+"}")
	} else { // For updates, all would ask this computer's package manager.
		lines = append(lines, "facts_dir: "+inDemo("facts.d"), "inventory_skip: [updates]")
	}
	file := name + ".yaml"
	return filepath.Join(d.dir, file), d.writeFile(file, settings+strings.Join(lines, "\n")+"\n", 0o600)
}

// demoIP returns the loopback address of the daemon with this number.
func demoIP(number int) string { return fmt.Sprintf("127.0.%d.%d", 1+number/250, 1+number%250) }
