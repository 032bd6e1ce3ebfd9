package funccmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/func/funcd"
	"dominion/internal/trust/pki"
)

const certmasterCA = "certmaster-ca"

// certmaster is one run of certmaster-ca.
type certmaster struct {
	a    *app
	conn *client.Conn
}

func (a *app) certmasterRoot() *cobra.Command {
	c := &certmaster{a: a}
	cmd := &cobra.Command{
		Use:   certmasterCA + " OPTION [HOST...]",
		Short: "Sign, clean and list certificates",
		Long: `This is dominion cert with the options of certmaster-ca. HOST is a name or a
glob.

--sign grants a machine's request. A glob skips names that another key uses or
has used.

--clean revokes a machine's certificates. To enrol the machine again, remove its
state directory and sign its new request by name, not by glob. If the machine
has no certificate, --clean rejects its request; you can still sign that request
by name.

--list-cert-hash prints the machines' names with their hashes, as needed in
Func's access lists (acl_dir in minion.yaml).`,
		Example: `  # List the waiting machines
  certmaster-ca --list
  # Sign some
  certmaster-ca --sign web1 'db*'
  # List the names for access lists
  certmaster-ca --list-cert-hash`,
		Version: a.Program.Version,
		Args:    cobra.ArbitraryArgs,
	}
	a.plainRoot(cmd)
	a.EndpointFlags(cmd)
	actions := []struct {
		name, short, doc string
		run              func(ctx context.Context, hosts []string) error
		need             string // the message if no host is given; empty if none is needed
		on               bool
	}{
		{name: "list", short: "l", doc: "list the machines whose requests are waiting to be signed", run: c.list},
		{name: "sign", short: "s", doc: "sign the requests of HOST...", run: c.sign, need: "Need hostnames to sign"},
		{name: "clean", short: "c", doc: "revoke or reject HOST...", run: c.clean, need: "Need hostname(s) to clean up"},
		{name: "list-signed", doc: "list the machines that have a certificate", run: c.listSigned},
		{name: "list-cert-hash", doc: "list the machines in the form that access lists use", run: c.listHashes},
	}
	for i := range actions {
		cmd.Flags().BoolVarP(&actions[i].on, actions[i].name, actions[i].short, false, actions[i].doc)
	}
	cmd.RunE = a.Action(func(ctx context.Context, cmd *cobra.Command, hosts []string) error {
		for _, act := range actions {
			if !act.on {
				continue
			}
			if len(hosts) == 0 && act.need != "" {
				return a.exitWithNote(cli.ExitUsage, "%s", act.need)
			}
			if slices.ContainsFunc(hosts, func(h string) bool { return strings.TrimSpace(h) == "" }) {
				return cli.Usagef("a HOST argument is empty; use '*' for all machines")
			}
			var err error
			if c.conn, err = a.Dial(ctx); err != nil {
				return err
			}
			defer c.conn.Close()
			return act.run(ctx, hosts)
		}
		if err := cmd.Help(); err != nil {
			return err
		}
		return cli.QuietExit(cli.ExitUsage)
	})
	return cmd
}

// plainRoot sets up the streams and error handling of a root command for an older program name.
func (a *app) plainRoot(cmd *cobra.Command) {
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.CompletionOptions.DisableDefaultCmd = true
	cmd.SetIn(a.Stdin)
	cmd.SetOut(a.Stdout)
	cmd.SetErr(a.Stderr)
	a.Output = cli.OutText
}

// exitWithNote prints a message in certmaster's words, without the program's name, and returns the exit status.
func (a *app) exitWithNote(code int, format string, args ...any) error {
	a.Note(format, args...)
	return cli.QuietExit(code)
}

func (c *certmaster) list(ctx context.Context, _ []string) error {
	names, err := c.pending(ctx, "*")
	if err == nil && len(names) == 0 {
		return c.a.Text("No certificates to sign\n")
	}
	return c.print(names, err)
}

func (c *certmaster) print(lines []string, err error) error {
	for _, l := range lines {
		if err == nil {
			err = c.a.Text("%s\n", l)
		}
	}
	return err
}

// sign signs each host in turn. It stops at the first without a request; earlier ones stay signed.
func (c *certmaster) sign(ctx context.Context, hosts []string) error {
	for _, host := range hosts {
		req := &apipb.SignCertRequest{Name: host}
		if _, err := call.ParseName(host); err == nil {
			// A cleaned name may ask again. Replace is set only if no valid certificate would be lost.
			live, err := ListSigned(ctx, c.conn, host)
			if err != nil {
				return err
			}
			req.Replace = len(live) == 0
		}
		resp, err := c.conn.Admin.SignCert(ctx, req)
		if call.CodeOf(err) == call.NotFound {
			return c.a.exitWithNote(cli.ExitNoMatch, "No match for %s to sign", host)
		}
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(slices.Values(resp.GetSigned())) {
			if err := c.a.Text("%s signed - cert located at the overlord\n", name); err != nil {
				return err
			}
		}
		if held := resp.GetHeld(); len(held) > 0 {
			return fmt.Errorf("not signed: %s; sign each one by its exact name; for the reason, see: dominion cert "+
				"pending",
				strings.Join(held, ", "))
		}
	}
	return nil
}

// clean revokes each host's certificates, or else rejects its request, so that a new key can enrol.
func (c *certmaster) clean(ctx context.Context, hosts []string) error {
	for _, host := range hosts {
		certs, err := ListSigned(ctx, c.conn, host)
		if err != nil {
			return err
		}
		waiting, err := c.pending(ctx, host)
		if err != nil {
			return err
		}
		// Keep a request that waits beside an old certificate: it is the new key.
		waiting = slices.DeleteFunc(waiting, func(n string) bool { return slices.Contains(certs, n) })
		for _, name := range certs {
			if _, err := c.conn.Admin.RevokeCert(ctx, &apipb.RevokeCertRequest{Name: name, Role: string(pki.Minion), Reason: "cleaned"}); err != nil {
				return err
			}
			if err := c.a.Text("Cleaning out the certificate of %s for host matching %s\n", name, host); err != nil {
				return err
			}
		}
		for _, name := range waiting {
			if _, err := c.conn.Admin.RejectCert(ctx, &apipb.RejectCertRequest{Name: name}); err != nil {
				return err
			}
			if err := c.a.Text("Cleaning out the request of %s for host matching %s\n", name, host); err != nil {
				return err
			}
		}
		if len(certs)+len(waiting) == 0 {
			if err := c.a.Text("No match for %s to clean up\n", host); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *certmaster) listSigned(ctx context.Context, hosts []string) error {
	return c.print(ListSigned(ctx, c.conn, hosts...))
}

func (c *certmaster) listHashes(ctx context.Context, hosts []string) error {
	names, err := ListSigned(ctx, c.conn, hosts...)
	var hashes []string
	for _, n := range names {
		if h, ok := funcd.HashOf(n); ok {
			hashes = append(hashes, h)
		} else {
			c.a.Note("%s has no hash, because its name is too long; in access lists, use minion/%[1]s", n)
		}
	}
	slices.Sort(hashes)
	return c.print(hashes, err)
}

// pending returns the matching minions that wait for a signature, sorted and without duplicates.
func (c *certmaster) pending(ctx context.Context, host string) ([]string, error) {
	resp, err := c.conn.Admin.Certs(ctx, &apipb.CertsRequest{PendingOnly: true, Name: host})
	if err != nil {
		return nil, err
	}
	var out []string
	for _, p := range resp.GetPending() {
		if p.GetRole() == string(pki.Minion) && !p.GetRejected() {
			out = append(out, p.GetName())
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// ListSigned returns the minions with a valid certificate that match one of hosts, or all of them if hosts is
// empty. The names are sorted and without duplicates.
func ListSigned(ctx context.Context, conn *client.Conn, hosts ...string) (out []string, err error) {
	if len(hosts) == 0 {
		hosts = []string{"*"}
	}
	now := time.Now().UnixMilli()
	for _, host := range hosts {
		resp, err := conn.Admin.Certs(ctx, &apipb.CertsRequest{Name: host})
		if err != nil {
			return nil, err
		}
		for _, x := range resp.GetCerts() {
			if x.GetRole() == string(pki.Minion) && x.GetRevokedMs() == 0 && now < x.GetNotAfterMs() {
				out = append(out, x.GetName())
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}
