package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/machine/label"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// tokenCreate holds the options of token create.
type tokenCreate struct {
	a               *app
	req             apipb.CreateTokenRequest
	life            time.Duration
	line, cloudInit bool
	to              string
	proxy           cli.ProxyFlags
	labels          []string
	ephemeral       time.Duration
}

func (a *app) tokenCreateCmd() *cobra.Command {
	c := &tokenCreate{a: a}
	cmd := &cobra.Command{
		Use: "create --name NAME | --install", Short: "Create a join token, or an install command for new machines",
		Long: `Create prints a join token. The token is not stored, so you see it only once. It
enrols machines whose names match --name.

With --role overlord, the token enrols one overlord of exactly that name. Create
such a token on the overlord that holds the root key.

--install prints a shell command instead, the install line. Paste it on a
machine to install and enrol the agent. --cloud-init prints user data that does
the same. With either flag, the token by default enrols up to 100 machines, and
expires after 24 hours. Only --install without --ephemeral needs no --name.

--ephemeral is for machines that come and go, as in an autoscaling group. Such
a machine raises no alert when it goes offline, and is retired after DURATION.
By default the token then enrols up to 100,000 machines within 90 days.

To replace an ephemeral token before it expires, create a new token with
--succeeds ID. The new token copies the old token's settings, except those that
you specify. Its machines may reuse the names of the old token's machines.`,
		Example: `  # Print the install line, which adds machines
  dominion token create --install
  # Write user data for cloud-init
  dominion token create --cloud-init --name 'web*' --to user-data
  # The same for an autoscaling group
  dominion token create --cloud-init --name 'web*' --ephemeral 15m --to user-data
  # Add machines that must go through a proxy
  dominion token create --install --proxy proxy:3128 --proxy-login-file login
  # Let ten web servers enrol within an hour
  dominion token create --name 'web*' --uses 10 --ttl 1h --to token
  # Let a reinstalled machine keep its name
  dominion token create --name web1 --replace --network 10.0.0.0/8
  # Admit a sub-overlord
  dominion token create --role overlord --name dc1 --to token`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.RunE = a.WithStrictConn(cmd, func(ctx context.Context, conn *client.Conn, _ []string) error {
		if err := c.settleEphemeral(ctx, conn, cmd.Flags().Changed); err != nil {
			return err
		}
		if err := c.settle(cmd.Flags().Changed); err != nil {
			return err
		}
		if c.req.Role != string(pki.Minion) {
			return c.run(ctx, conn)
		}

		check := cli.SiteCheck{
			Command: cmd, Subject: "the certificate", Target: c.req.Name, MayBeEmpty: true,
			Words: func(target string) []string { return []string{"--name", target} },
		}
		if !c.req.Replace {
			if err := c.run(ctx, conn); err != nil {
				return err
			}
			a.noteEnrolledAtSites(ctx, conn, check)
			return nil
		}
		return a.RunOwnPart(ctx, conn, check, func(target string) error {
			c.req.Name = target
			return c.run(ctx, conn)
		})
	})
	cmd.SetFlagErrorFunc(adviseOnUses)
	f := cmd.Flags()
	f.StringVar(&c.req.Name, "name", "", "`NAME` or glob of the machines that may enrol")
	f.Uint64Var(&c.req.Uses, "uses", 1, "let `N` machines enrol")
	cli.TTLFlag(cmd, &c.life, time.Hour)
	f.StringVar(&c.req.Role, "role", "minion", "`ROLE` to grant: minion or overlord")
	f.BoolVar(&c.req.Replace, "replace", false, "let the new machine replace an existing certificate with the "+
		"same name")
	f.StringSliceVar(&c.req.Networks, "network", nil, "accept the token only from the network `CIDR`; may be repeated")
	f.StringArrayVar(&c.labels, "label", nil, "give each machine the label `KEY=VALUE`; may be repeated")
	f.DurationVar(&c.ephemeral, "ephemeral", 0,
		"retire each machine when it has been offline for `DURATION` (default: never)")
	f.StringVar(&c.req.Succeeds, "succeeds", "", "create a successor to the ephemeral token `ID`, which copies its settings and may reuse its machine names")
	f.BoolVar(&c.line, "install", false, "print a shell command that installs the agent and enrols a machine")
	f.BoolVar(&c.cloudInit, "cloud-init", false, "print user data for cloud-init that installs and enrols a machine")
	c.proxy.Register(f, "through which the newly installed machines connect")
	f.StringVar(&c.to, "to", "", "write to `FILE`, readable only by you (default: standard output)")
	return cmd
}

// noteEnrolledAtSites names the sites that have the machines which a new token names. The token may be for a move, so
// that is no failure.
func (a *app) noteEnrolledAtSites(ctx context.Context, conn *client.Conn, check cli.SiteCheck) {
	share, _ := a.FindSiteShare(ctx, conn, check) // The token exists, so the command has succeeded.
	if !share.IsNamed {
		return
	}
	for _, site := range share.Owners.ListSites() {
		a.Note("%s: the site %s already has %s; this token enrols at this overlord, and not there",
			check.Command.CommandPath(), site, phrase.FoldedNames(share.Owners[site]))
	}
}

// settle checks the flags and fills in the defaults.
func (c *tokenCreate) settle(given func(flag string) bool) (err error) {
	c.line = c.line || c.cloudInit
	if c.line && !c.req.Replace { // a token that can replace certificates gets no broad defaults
		if !given("name") && !c.cloudInit && c.req.EphemeralMs == 0 { // Every program on an instance reads user data.
			c.req.Name = cmp.Or(c.req.Name, "*")
		}
		if !given("uses") && c.req.EphemeralMs == 0 {
			c.req.Uses = admin.InstallUses
		}
		if !given("ttl") && c.req.EphemeralMs == 0 {
			c.life = admin.InstallLife
		}
	}
	switch {
	case c.line && c.req.Role != string(pki.Minion):
		return cli.Usagef("--install and --cloud-init work only for machines; to set up another overlord, see: " +
			"dominion setup overlord --help")
	case !c.line && c.proxy != cli.ProxyFlags{}:
		return cli.Usagef("the proxy flags require --install or --cloud-init")
	case c.req.Name == "":
		return cli.Usagef("specify which machines may use the token with --name, such as --name 'web*'")
	case c.req.Uses == 0:
		return cli.Usagef("--uses 0: a token needs at least one use")
	}
	if c.req.Labels, err = label.Parse(c.labels); err != nil {
		return cli.Usagef("--label: %v", err)
	}
	c.req.LifeMs, err = cli.LifeMs(c.life)
	return err
}

func (c *tokenCreate) run(ctx context.Context, conn *client.Conn) error {
	proxy, err := c.proxy.SecretURL()
	if err != nil {
		return err
	}
	token, err := admin.CreateToken(ctx, conn, &c.req, c.line)
	if err != nil {
		return err
	}

	doc := document.TokenOf(token.Secret, token.Info)
	if c.line {
		invitation := token.Invitation.Through(proxy)
		if doc.Install = invitation.Line(); c.cloudInit {
			doc.CloudInit = invitation.CloudInit(c.req.EphemeralMs > 0)
		}
		c.a.Note("%s", admin.DescribeInstallLine(token.Info, token.Where))
	}
	text := cmp.Or(doc.CloudInit, doc.Install, doc.Token)
	if c.to != "" {
		if err := setup.WriteSecret(c.to, text); err != nil {
			return fmt.Errorf("write the token %s (it was created, but could not be saved): %w", doc.ID, err)
		}
		doc = document.TokenOf("", token.Info)
	}
	switch {
	case c.a.Output != cli.OutText:
		return c.a.Document(doc)
	case c.to != "":
		return nil
	}
	return c.a.Text("%s\n", text)
}

// adviseOnUses adds the limit to the error for a value of --uses, such as "unlimited".
func adviseOnUses(cmd *cobra.Command, err error) error {
	invalid, isInvalid := errors.AsType[*pflag.InvalidValueError](err)
	err = cmd.Parent().FlagErrorFunc()(cmd, err)
	if isInvalid && invalid.GetFlag().Name == "uses" {
		return fmt.Errorf("%w; the largest allowed value is %d", err, enrol.MaxTokenUses)
	}
	return err
}
