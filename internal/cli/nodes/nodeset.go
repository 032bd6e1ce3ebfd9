package nodes

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/input"
)

// nodeKeys lists the keys of node set for errors.
const nodeKeys = "group, vnfs, enabled, debug, boot, desc, mac, ip, bmc, bmc_user, bmc_password, bmc_pin"

func (a *app) nodeSetCmd() *cobra.Command {
	var yesCount uint32
	cmd := withForce(&cobra.Command{
		Use: "set TARGET KEY=VALUE...", Short: "Change the settings of nodes",
		Long: `Set changes the settings of nodes. An empty value removes a setting.

  group=NAME          the primary group; the node joins it and leaves the old one
  vnfs=NAME           the capsule (image)
  enabled=true|false  with false, the standard node scripts refuse to provision it
  debug=0..9          the debug level of its scripts
  boot=MODE           provision, local (boot from disk) or hold (wait). A new mode
                      cancels the running boot
  desc=TEXT           a description
  mac=MAC[,MAC...]    all of its MAC addresses. MAC=ADDRESS gives a card its own fixed
                      IP address, MAC=none gives it no fixed address, and MAC= makes it
                      use the node's address again
  ip=ADDRESS          its fixed IPv4 address, for "dominion boot dhcp-config"
  bmc=URL             ipmi://HOST or redfish://HOST; {name} stands for the node's
                      name. Changing the host clears bmc_password and bmc_pin
  bmc_user=NAME       the user of the BMC
  bmc_password=@FILE  the file with the password; @- is standard input, or a prompt
  bmc_pin=SHA256      the fingerprint of a Redfish BMC's certificate

To set several enrolled machines to boot=provision, you must confirm their number.
If you set only one key, you may also write KEY VALUE instead of KEY=VALUE.`,
		Example: `  # Choose a group's image
  dominion node set '@web' vnfs=debian13 debug=1
  # Install a node once more
  dominion node set n0003 boot=provision
  # Give it two network cards
  dominion node set n0003 mac=52:54:00:12:34:56,52:54:00:12:34:57
  # Give the second card an address in another network
  dominion node set n0003 mac=52:54:00:12:34:56,52:54:00:12:34:57=10.2.0.3
  # Store the BMCs of many nodes
  dominion node set 'n*' 'bmc=ipmi://{name}-bmc' bmc_user=admin bmc_password=@-`,
		Args: cli.Args(2, -1, "a target and KEY=VALUE"), ValidArgsFunction: a.completeNodeSet,
		RunE: a.changeNodes(func(ctx context.Context, conn *client.Conn, words []string) error {
			return a.setNodes(ctx, conn, words, yesCount)
		}),
	})
	addArmedCountFlag(cmd, &yesCount)
	return cmd
}

func (a *app) setNodes(ctx context.Context, conn *client.Conn, words []string, yesCount uint32) error {
	req, err := nodeChange(words)
	if err != nil {
		return err
	}
	if file := req.GetBmc().GetPassword(); file != "" {
		password, err := a.readPassword(ctx, file)
		if err != nil {
			return err
		}
		req.Bmc.Password = &password
	}
	req.Confirmed = yesCount
	resp, err := sendConfirmed(ctx, a.App, conn.Nodes.SetNodes, req, &req.Confirmed)
	if err != nil {
		return cli.NoNode(err)
	}
	a.missingVNFS(resp.GetMissingVnfs())
	if err := a.changedNodes("set", resp.GetNodes()); err != nil {
		return err
	}
	return a.unknownNodes(resp.GetUnknown())
}

// parseEnabled reads the value of a node's field enabled: yes or no in any form, or t or f.
func parseEnabled(value string) (bool, error) {
	if yes, err := strconv.ParseBool(value); err == nil {
		return yes, nil
	}
	return input.Bool(value)
}

// nodeChange parses the arguments of node set. The request has the name of the password's file in place of the
// password.
func nodeChange(words []string) (*apipb.SetNodesRequest, error) {
	req := &apipb.SetNodesRequest{Target: words[0]}
	pairs := words[1:]
	if len(pairs) == 2 && !strings.Contains(pairs[0], "=") {
		pairs = []string{strings.Join(pairs, "=")}
	}
	for _, p := range pairs {
		key, value, ok := strings.Cut(p, "=")
		if !ok {
			return nil, cli.Usagef("%q is not KEY=VALUE", p)
		}
		if err := setNodeKey(req, strings.ReplaceAll(input.Lower(key), "-", "_"), value); err != nil {
			return nil, err
		}
	}
	return req, nil
}

func setNodeKey(req *apipb.SetNodesRequest, key, value string) error {
	if strings.HasPrefix(key, "bmc") && req.Bmc == nil {
		req.Bmc = new(apipb.BMCChange)
	}
	switch key {
	case "group":
		req.Group = new(cli.GroupName(value))
	case "vnfs":
		req.Vnfs = &value
	case "boot":
		req.Boot = &value
	case "desc", "description":
		req.Description = &value
	case "mac", "macs", "hwaddr":
		if req.Macs != nil { // repeated keys add up
			value = *req.Macs + "," + value
		}
		req.Macs = &value
	case "ip":
		req.Ip = &value
	case "bmc":
		req.Bmc.Url = &value
	case "bmc_user":
		req.Bmc.User = &value
	case "bmc_pin":
		req.Bmc.Pin = &value
	case "bmc_password":
		file, ok := strings.CutPrefix(value, "@")
		if value != "" && (!ok || file == "") {
			return cli.Usagef("other users can read a password in an argument; use bmc_password=@FILE, or bmc_password=@- to type it")
		}
		req.Bmc.Password = &file
	case "enabled":
		yes, err := parseEnabled(value)
		if err != nil {
			return cli.Usagef("enabled=%q: use true or false, yes or no", value)
		}
		req.Enabled = &yes
	case "debug":
		n, err := strconv.ParseUint(value, 10, 8)
		if err != nil {
			return cli.Usagef("debug=%q: use 0 to 9", value)
		}
		req.Debug = new(uint32(n))
	default:
		return cli.Usagef("unknown key %q (valid keys: %s)", key, nodeKeys)
	}
	return nil
}

// readPassword reads one line from a file, or from standard input for "-". On a terminal it prompts without echo.
func (a *app) readPassword(ctx context.Context, file string) (password string, err error) {
	var b []byte
	if file == "-" && a.InTerm {
		b, err = a.promptPassword(ctx)
	} else {
		b, err = cli.ReadText(a.Stdin, file, 4<<10)
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok { // the name may be a password that begins with @
		err = e.Err
	}
	if err != nil {
		return "", cli.Usagef("read the bmc_password file: %v", err)
	}
	if password = strings.TrimRight(string(b), "\n"); password == "" {
		return "", cli.Usagef("the password is empty; to remove it, use bmc_password=")
	}
	return password, nil
}

// promptPassword reads a line in raw mode, where Ctrl-C ends the reading and leaves the terminal intact.
func (a *app) promptPassword(ctx context.Context) ([]byte, error) {
	fd := int(a.Stdin.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, err
	}
	restore := func() { _ = term.Restore(fd, before) } // nothing else can be tried
	defer restore()
	defer context.AfterFunc(ctx, restore)()
	line, err := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{a.Stdin, a.Stderr}, "").ReadPassword("Password of the BMC: ")
	if errors.Is(err, io.EOF) {
		return nil, errors.New("interrupted")
	}
	return []byte(line), err
}

func (a *app) completeNodeSet(cmd *cobra.Command, words []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(words) == 0 {
		return a.completeNode(cmd, words, word)
	}
	key, _, isPair := strings.Cut(word, "=")
	switch {
	case isPair && key == "group":
		return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
			return cli.GroupNames(ctx, conn, "group=")
		})
	case isPair && key == "vnfs":
		return a.Ask(cmd, func(ctx context.Context, conn *client.Conn) ([]string, error) {
			return remoteCapsules(ctx, conn, "vnfs=")
		})
	}
	return []string{
		"group=", "vnfs=", "enabled=true", "enabled=false", "debug=", "boot=provision", "boot=local", "boot=hold", "desc=",
		"mac=", "ip=", "bmc=ipmi://", "bmc=redfish://", "bmc_user=", "bmc_password=@", "bmc_pin=",
	}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}
