package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/cli/access"
	"dominion/internal/deploy/install"
	"dominion/internal/deploy/install/ssh"
	"dominion/internal/front/admin"
	"dominion/internal/work/mistake"
	"dominion/target"
)

const installLong = `Install logs in to each machine with your ssh, installs the minion (agent), and waits
until it is connected. Run it again at any time: it changes only what is missing.

ssh reads ~/.ssh/config as usual, and must log in without a prompt. The user
must be root or have sudo. Install asks once for a sudo password if a machine
needs one. Machines need systemd and curl, and must reach the overlord (server).

If you run install under sudo, ssh first runs as root. For machines where that
login fails, ssh runs again as your own user. sudo hides your ssh agent, unless
you use sudo --preserve-env=SSH_AUTH_SOCK.

TARGET is a name, an IP address or a range, with an optional USER@ in front. Each
machine enrols under the name that you give.

--inventory reads an Ansible inventory (INI, YAML or a directory), and adds the
installed machines to the groups that the inventory gives them. TARGET then
chooses among the inventory's hosts, also by glob or @group; the default is all.
The inventory's user, port and ssh arguments override the flags of this command,
and the flags override ansible.cfg.

Install reads group_vars and host_vars beside the inventory and in the current
directory; the latter take precedence. From ansible.cfg it reads remote_user,
remote_port, private_key_file and become_method. If the current directory is
world-writable, these files are not read from it. An underscore in a name
becomes a hyphen.

A plain variable in a template is filled in. A host whose connection needs any
other template is skipped; for ansible_user, the user that you give applies.
Vaults, unknown keys and ssh_args in ansible.cfg are ignored, with a warning. In
a directory, .ini files are read too. Inventory scripts and plugins are not run,
so export their hosts with ansible-inventory.`

const installExample = `  # As the user admin, with sudo
  dominion install 'web[01-50]' --user admin
  # List the hosts and groups of an inventory
  dominion install --inventory hosts.ini --dry-run
  # Install one of its groups
  dominion install --inventory hosts.ini @web
  # New machines behind a jump host
  dominion install 'root@db[1-3]' --jump gate.example.org --accept-new-host-keys`

const (
	maxInstallParallel = 200         // each ssh takes several file descriptors
	maxSudoPassword    = 4 << 10     // bytes
	groupChunk         = 200         // names in one request; an expression has at most 64 KiB
	installCleanupWait = time.Minute // for requests that must also run after Ctrl-C
)

// installFlags are the options of dominion install.
type installFlags struct {
	inventory, exclude                 string
	user, identity, jump, sshConfig    string
	passwordFile, address              string
	sshOptions                         []string
	proxy                              cli.ProxyFlags
	port                               uint16
	parallel                           int
	connectTimeout, timeout            time.Duration
	acceptNew, replace, groups, dryRun bool
}

func (a *app) installCmd() *cobra.Command {
	f := &installFlags{}
	cmd := &cobra.Command{
		Use: "install [TARGET]... [--inventory FILE]", Short: "Install the agent on machines over ssh",
		Long: installLong, Example: installExample, Args: cobra.ArbitraryArgs,
		ValidArgsFunction: f.complete,
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
			return a.install(ctx, f, words)
		}),
	}
	fl := cmd.Flags()
	fl.StringVarP(&f.inventory, "inventory", "i", "",
		"read hosts and groups from the Ansible inventory `FILE` or directory, or - for standard input")
	fl.BoolVar(&f.groups, "groups", true, "add the machines to the inventory's groups")
	cli.ExcludeFlag(fl, &f.exclude, "machines")
	fl.StringVarP(&f.user, "user", "u", "", "log in as `USER` (default: the same as ssh)")
	fl.Uint16VarP(&f.port, "port", "p", 0, "ssh `PORT` (default: the same as ssh)")
	fl.StringVar(&f.identity, "identity", "", "log in with the private key in `FILE`, as ssh -i")
	fl.StringVarP(&f.jump, "jump", "J", "", "connect through the jump `HOST`, as ssh -J")
	fl.StringVarP(&f.sshConfig, "ssh-config", "F", "", "read `FILE` instead of ~/.ssh/config")
	fl.StringArrayVar(&f.sshOptions, "ssh-option", nil, "pass `KEY=VALUE` to ssh -o; may be repeated")
	fl.BoolVar(&f.acceptNew, "accept-new-host-keys", false,
		"trust unknown ssh host keys, and list the machines whose keys were accepted; a changed key is still refused")
	fl.StringVar(&f.passwordFile, "sudo-password-file", "", "read the sudo password from `FILE`, or - for standard input")
	fl.StringVar(&f.address, "address", "", "`HOST` that the machines use to reach the overlord (default: the same as token create --install)")
	f.proxy.Register(fl, "through which the machines reach the overlord")
	fl.BoolVar(&f.replace, "replace", false, "for reinstalled machines: revoke the current certificate of each name")
	fl.IntVar(&f.parallel, "parallel", 32, "work on `N` machines at a time")
	fl.DurationVar(&f.connectTimeout, "connect-timeout", 20*time.Second,
		"time limit for each ssh login, a `DURATION`")
	fl.DurationVarP(&f.timeout, "timeout", "t", 10*time.Minute, "time limit for the installation on each machine, a `DURATION`")
	fl.BoolVar(&f.dryRun, "dry-run", false, "list the machines with their addresses and groups, without connecting "+
		"to them")
	cli.ForceFlag(cmd)
	cli.RefuseRepeats(fl, "inventory")
	return cmd
}

func (f *installFlags) check(words []string) error {
	switch {
	case len(words) == 0 && f.inventory == "":
		return cli.Usagef("specify machines such as 'web[01-50]', or use --inventory FILE; see: dominion install " +
			"--help")
	case f.parallel < 1 || f.parallel > maxInstallParallel:
		return cli.Usagef("--parallel %d: expected a number from 1 to %d", f.parallel, maxInstallParallel)
	case f.timeout <= 0 || f.connectTimeout <= 0:
		return cli.Usagef("--timeout and --connect-timeout must be greater than 0, such as 30s")
	case f.inventory == "-" && f.passwordFile == "-":
		return cli.Usagef("--inventory and --sudo-password-file cannot both read standard input")
	}
	if err := (ssh.Machine{Address: "host", User: f.user}).Check(); err != nil {
		return cli.Usagef("--user: %v", err)
	}
	if _, err := os.Stat(f.identity); err != nil && f.identity != "" && f.identity[0] != '~' { // ssh would only warn
		return cli.Usagef("--identity: %v", err)
	}
	return nil
}

// sshArgs returns the arguments that all runs of ssh share.
func (f *installFlags) sshArgs() (args []string) {
	if f.sshConfig != "" {
		args = append(args, "-F", f.sshConfig)
	}
	if f.identity != "" {
		args = append(args, "-i", f.identity)
	}
	if f.jump != "" {
		args = append(args, "-o", "ProxyJump="+f.jump)
	}
	if f.acceptNew {
		args = append(args, "-o", "StrictHostKeyChecking=accept-new")
	}
	for _, option := range f.sshOptions {
		args = append(args, "-o", option)
	}
	return args
}

// installRun is one run of dominion install.
type installRun struct {
	a       *app
	flags   *installFlags
	conn    *client.Conn
	where   *apipb.Install
	rootPin string
	proxy   string // This URL may have a login.
	view    *installView
}

func (a *app) install(ctx context.Context, f *installFlags, words []string) error {
	if err := f.check(words); err != nil {
		return err
	}
	hosts, err := a.installHosts(ctx, f, words)
	if err != nil {
		return err
	}
	if f.dryRun {
		return a.listInstallHosts(hosts)
	}
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	r := &installRun{a: a, flags: f, view: &installView{a: a, bar: a.Bar(), hosts: hosts, interrupt: interrupt}}
	in := &ssh.Installer{Args: f.sshArgs(), ConnectTimeout: f.connectTimeout, Timeout: f.timeout, Script: r.script}
	in.Invoker = ssh.InvokerOf(a.Getenv)
	if in.Password, err = r.password(); err != nil {
		return err
	}
	if in.Program, err = exec.LookPath("ssh"); err != nil {
		return errors.New("the ssh command was not found; install the OpenSSH client")
	}
	if r.conn, err = a.Dial(ctx); err != nil {
		return err
	}
	defer r.conn.Close()
	if err := mistake.Refuse(ctx); err != nil {
		return err
	}
	if err := r.findOverlord(ctx); err != nil {
		return err
	}
	r.installAll(ctx, in)
	groups, groupErr := r.addToGroups(ctx)
	if err = r.view.show(groups, groupErr); ctx.Err() != nil {
		return cli.ErrInterrupted
	}
	return err
}

// password returns the source of the sudo password.
func (r *installRun) password() (*ssh.Password, error) {
	file := r.flags.passwordFile
	switch {
	case file == "" && r.a.InTerm && r.a.ErrTerm:
		return &ssh.Password{Ask: r.view.askPassword}, nil
	case file == "":
		return &ssh.Password{}, nil
	}
	b, err := cli.ReadText(r.a.Stdin, file, maxSudoPassword)
	if err != nil {
		return nil, cli.Usagef("--sudo-password-file: %v", err)
	}
	text := strings.TrimRight(string(b), "\n")
	if text == "" || strings.Contains(text, "\n") {
		return nil, cli.Usagef("--sudo-password-file %s: the file must contain the password on a single line", file)
	}
	return &ssh.Password{Text: text}, nil
}

// findOverlord gets the addresses and pins that machines need.
func (r *installRun) findOverlord(ctx context.Context) error {
	tokens, err := r.conn.Admin.Tokens(ctx, &apipb.TokensRequest{})
	if err != nil {
		return err
	}
	if r.where = tokens.GetInstall(); r.flags.address != "" && len(r.where.Hosts) > 0 {
		_, port, _ := net.SplitHostPort(r.where.Hosts[0])
		address, err := install.ParseAddress(r.flags.address, port)
		if err != nil {
			return cli.Usagef("--address: %v", err)
		}
		r.where.Hosts = []string{address}
	}
	if r.proxy, err = r.flags.proxy.SecretURL(); err != nil {
		return err
	}
	r.rootPin, err = access.FetchPin(ctx, r.a.App)
	return err
}

// script returns the install script for one machine. Its token enrols only that name, once, so a
// compromised machine cannot take the name of another.
func (r *installRun) script(ctx context.Context, name string) (script string, revoke func(), err error) {
	life := r.flags.timeout + installCleanupWait
	callCtx, info := connect.NewClientContext(ctx)
	made, err := r.conn.Admin.CreateToken(callCtx, &apipb.CreateTokenRequest{
		Name: name, Uses: 1, LifeMs: uint64(life.Milliseconds()), Replace: r.flags.replace,
	})
	if err != nil {
		return "", nil, fmt.Errorf("create a join token: %w", err)
	}
	revoke = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), installCleanupWait)
		defer cancel()
		// After a failure the token expires by itself.
		_, _ = r.conn.Admin.RevokeToken(ctx, &apipb.RevokeTokenRequest{Id: made.GetInfo().GetId()})
	}
	invitation, err := admin.Invite(ctx, r.conn, made.GetToken(), r.where, info.ResponseHeader())
	if err != nil {
		revoke()
		return "", nil, err
	}
	return invitation.Through(r.proxy).Script(r.rootPin), revoke, nil
}

func (r *installRun) installAll(ctx context.Context, in *ssh.Installer) {
	defer r.view.showProgress(ctx)()
	var work errgroup.Group
	work.SetLimit(r.flags.parallel)
	for _, h := range r.view.hosts {
		if h.result.Status != 0 {
			continue
		}
		work.Go(func() error {
			result := ssh.Result{Status: call.Skipped, Reason: "cancelled"}
			if ctx.Err() == nil {
				r.view.update(func() { h.started = true })
				result = in.Install(ctx, h.Machine)
			}
			r.view.update(func() { h.result = result })
			return nil
		})
	}
	_ = work.Wait() // failures are in the results
}

// addToGroups adds the connected machines to their groups, also after Ctrl-C. It removes no member. It returns
// the groups that it has written.
func (r *installRun) addToGroups(ctx context.Context) (done []string, err error) {
	members := map[string][]string{}
	for _, h := range r.view.hosts {
		for _, g := range h.groups {
			if h.result.Status == call.Answered {
				members[g] = append(members[g], h.Name)
			}
		}
	}
	for group, names := range members {
		if failed := r.addToGroup(ctx, group, names); failed != nil {
			err = errors.Join(err, fmt.Errorf("cannot update the group %s: %w", group, failed))
		} else {
			done = append(done, group)
		}
	}
	slices.Sort(done)
	return done, err
}

func (r *installRun) addToGroup(ctx context.Context, group string, names []string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), installCleanupWait)
	defer cancel()
	for some := range slices.Chunk(names, groupChunk) {
		req := &apipb.SetGroupRequest{Name: group, Members: target.Fold(some), Mode: apipb.SetGroupRequest_ADD}
		if _, err := r.conn.Fleet.SetGroup(ctx, req); err != nil {
			return err
		}
	}
	return nil
}
