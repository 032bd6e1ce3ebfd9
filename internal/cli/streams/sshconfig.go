package streams

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/front/order"
	"dominion/internal/text/phrase"
	"dominion/internal/text/shellword"
)

const hostsPerLine = 50

func (a *app) sshConfigCmd() *cobra.Command {
	var delegate cli.DelegateFlags
	cmd := &cobra.Command{
		Use: "ssh-config [TARGET]", Short: "Print a configuration that lets ssh reach machines by name",
		Long: `Ssh-config prints a configuration for OpenSSH. With it, ssh, scp, rsync, git and
Ansible reach the machines of TARGET by name, through "dominion connect" and
without a bastion host. The default TARGET is all machines. Run the command
again when you have added machines.

sshd on the machine still checks your ssh key, but it needs to listen only on
localhost. For these machines the configuration overrides your own ProxyCommand
and ProxyJump. It also makes ssh accept their new host keys without asking,
unless you have set StrictHostKeyChecking yourself.

There are two exceptions, because a machine could have the name of a host
outside the fleet. If the fleet has a roster, the host key of a name that
contains a dot is accepted automatically only if TARGET spells out that name or
its domain. And names that mean your own computer, such as localhost, are left
out unless TARGET spells them out.

To keep your own proxy for a machine, leave it out of TARGET. An alias whose
HostName is a machine goes through Dominion if it has no proxy, and stands above
the Include line, with "Match all" between them. Its host key is never accepted
automatically.

The configuration sets CanonicalizeHostname, so your "Match canonical" blocks
apply to these machines. StrictHostKeyChecking in a "Match final" block has no
effect on them.`,
		Example: `  # Write a file; then begin ~/.ssh/config with: Include dominion.conf
  dominion ssh-config > ~/.ssh/dominion.conf
  # Include the machines below sub-overlords
  dominion ssh-config --delegate > ~/.ssh/dominion.conf
  # Use it with ssh, scp, rsync or git
  rsync -a site/ web1:/srv/site/`,
		Args:              cli.Args(0, 1, "at most one target"),
		ValidArgsFunction: a.CompleteTarget,
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, words []string) error {
		var opt client.Options
		err := delegate.Set(cmd, &opt)
		if err == nil {
			err = textOnly(a.App, cmd)
		}
		if err != nil {
			return err
		}
		return a.sshConfig(ctx, append(words, "*")[0], opt)
	})
	delegate.Register(cmd)
	return cmd
}

func (a *app) sshConfig(ctx context.Context, expr string, opt client.Options) error {
	conn, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	c, err := conn.Target(expr, opt)
	if err != nil {
		return err
	}
	r, err := c.Resolve(ctx)
	if err != nil {
		return err
	}
	for _, hint := range r.Hints {
		a.Note("dominion ssh-config: %s", hint)
	}
	if missing := order.ListMissing(r); len(missing) > 0 {
		return call.Errorf(call.NoMatch, "no machine is named %s", phrase.FoldedNames(missing))
	}
	var incomplete error
	if undecided := order.ListUndecided(r); len(undecided) > 0 {
		incomplete = cli.ExitWith(cli.ExitIncomplete, order.DescribeUndecided(undecided, r.Silent))
	}
	if len(r.Names) == 0 && incomplete != nil {
		return incomplete
	}

	proxy, err := a.proxyCommand(conn, opt)
	if err != nil {
		return err
	}
	names, err := a.chooseSSHNames(ctx, conn, expr, r.Names)
	if err != nil {
		return err
	}
	text, err := sshConfigText(names, proxy)
	if err != nil {
		return err
	}
	if err := a.Write([]byte(text)); err != nil {
		return err
	}
	return incomplete
}

// proxyCommand returns the words that run dominion connect with this command's overlord and route, from
// any directory and environment.
func (a *app) proxyCommand(conn *client.Conn, opt client.Options) (words []string, err error) {
	program, err := exec.LookPath(os.Args[0]) // a link in PATH outlives an upgrade; the file behind it may not
	if err != nil || filepath.Base(program) != "dominion" {
		program, err = os.Executable()
	}
	absolute := func(path string) string {
		if err == nil {
			path, err = filepath.Abs(path)
		}
		return path
	}
	words = []string{absolute(program), "connect"}
	if conn.Local() {
		words = append(words, "--state", absolute(filepath.Dir(conn.Where())))
	} else {
		words = append(words, "--context", conn.ContextName())
	}
	if a.Overlord != "" {
		words = append(words, "--overlord", a.Overlord)
	}
	if opt.MapFile != "" {
		words = append(words, "--map", absolute(opt.MapFile))
	} else if opt.IsReachDecided() {
		words = append(words, fmt.Sprintf("--delegate=%t", opt.Delegate))
	}
	return words, err
}

// sshConfigText writes ssh_config(5). ssh gives the command to a shell, and the names come from the overlord.
//
// ssh keeps the first value that it reads, and this text comes first. So its ProxyCommand wins for a machine's own
// name, and only that name gets accept-new: an alias may have another proxy. accept-new waits for ssh's second pass,
// when the user's settings are made. CanonicalizeHostname asks for that pass, and changes no name that goes to a
// ProxyCommand. "Match final" would ask for it for every host, and so change the settings of some.
func sshConfigText(names sshNames, proxy []string) (string, error) {
	for _, name := range names.routed {
		if _, err := call.ParseName(name); err != nil {
			return "", fmt.Errorf("the overlord sent an invalid list of machines: %w", err)
		}
	}
	command := ""
	for _, word := range proxy {
		if strings.ContainsFunc(word, unicode.IsControl) {
			return "", fmt.Errorf("%q contains a control character, which is not allowed in an ssh configuration", word)
		}
		if strings.ContainsFunc(word, func(r rune) bool {
			return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-=:,", r)
		}) {
			word = shellword.Enclose(word)
		}
		command += strings.ReplaceAll(word, "%", "%%") + " "
	}
	var b strings.Builder
	b.WriteString("# Written by dominion ssh-config. Include it in the first line of your configuration.\n" +
		"# For these machines it overrides your ProxyCommand and ProxyJump. Dominion checks each machine's\n" +
		"# key, so ssh may accept a new host key, unless you have set StrictHostKeyChecking.\n")
	for some := range slices.Chunk(names.routed, hostsPerLine) {
		// A second pass matches Host against an alias's HostName, where %n would be wrong. So aliases come first.
		list := strings.Join(some, ",")
		fmt.Fprintf(&b, "Match host %[1]s !originalhost %[1]s\n    ProxyCommand %[2]s%%h:%%p\n", list, command)
		fmt.Fprintf(&b, "Host %s\n    ProxyCommand %s%%n:%%p\n", strings.Join(some, " "), command)
		fmt.Fprintf(&b, "Match originalhost %s\n    ProxyCommand %s%%n:%%p\n", list, command) // It ignores case.
		b.WriteString("    CanonicalizeHostname yes\n")
		believed := slices.DeleteFunc(slices.Clone(some), func(name string) bool { return names.doubted[name] })
		if len(believed) > 0 {
			fmt.Fprintf(&b, "Match canonical originalhost %s\n", strings.Join(believed, ","))
			b.WriteString("    StrictHostKeyChecking accept-new\n")
		}
	}
	return b.String(), nil
}
