package access

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/front/admin"
	"dominion/internal/front/document"
	"dominion/internal/machine/label"
	"dominion/internal/trust/pki"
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
		Use: "create --name NAME | --install", Short: "Create a join token, or the line that adds machines",
		Long: `Create prints a join token. The token is not stored, so you see it only once. It
enrols machines whose names match --name.

With --role overlord, the token enrols one overlord of exactly that name. Create
such a token on the overlord that holds the root key.

--install prints a shell command instead, the install line. Paste it on a
machine to install and enrol the agent. --cloud-init prints user data that does
the same. With either flag, the token by default accepts any name, enrols up to
100 machines, and expires after 24 hours.

--ephemeral is for machines that come and go, as in an autoscaling group. Such
a machine raises no alert when it goes offline, and is retired after DURATION.
By default the token then enrols up to 100,000 machines within 90 days. Before
it expires, create the next one with --succeeds: that token has the same terms,
unless you give others, and may reuse the names of the old token's machines.`,
		Example: `  # Print the line that adds machines
  dominion token create --install
  # Write user data for cloud-init
  dominion token create --cloud-init --name 'web*' --to user-data
  # The same for an autoscaling group
  dominion token create --cloud-init --ephemeral 15m --to user-data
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
		if !c.req.Replace || c.req.Role != string(pki.Minion) {
			return c.run(ctx, conn)
		}

		check := cli.SiteCheck{
			Command: cmd, Subject: "the certificate", Target: c.req.Name, MayBeEmpty: true,
			Words: func(target string) []string { return []string{"--name", target} },
		}
		return a.RunOwnPart(ctx, conn, check, func(target string) error {
			c.req.Name = target
			return c.run(ctx, conn)
		})
	})
	f := cmd.Flags()
	f.StringVar(&c.req.Name, "name", "", "`NAME` or glob of the machines that may enrol")
	f.Uint64Var(&c.req.Uses, "uses", 1, "let `N` machines enrol")
	cli.TTLFlag(cmd, &c.life, time.Hour)
	f.StringVar(&c.req.Role, "role", "minion", "`ROLE` to grant: minion or overlord")
	f.BoolVar(&c.req.Replace, "replace", false, "let the new machine replace the name's current certificate")
	f.StringSliceVar(&c.req.Networks, "network", nil, "accept the token only from the network `CIDR`; may be repeated")
	f.StringArrayVar(&c.labels, "label", nil, "give each machine the label `KEY=VALUE`; may be repeated")
	f.DurationVar(&c.ephemeral, "ephemeral", 0,
		"retire each machine when it has been offline for `DURATION` (default: never)")
	f.StringVar(&c.req.Succeeds, "succeeds", "", "continue the ephemeral token `ID`, and reuse the names of its machines")
	f.BoolVar(&c.line, "install", false, "print the line that installs and enrols a machine")
	f.BoolVar(&c.cloudInit, "cloud-init", false, "print user data for cloud-init that installs and enrols a machine")
	c.proxy.Register(f, "through which the machines of an install line connect")
	f.StringVar(&c.to, "to", "", "write to `FILE`, readable only by you (default: standard output)")
	return cmd
}

// settle checks the flags and fills in the defaults.
func (c *tokenCreate) settle(given func(flag string) bool) (err error) {
	c.line = c.line || c.cloudInit
	if c.line && !c.req.Replace { // a token that can replace certificates gets no broad defaults
		if !given("name") {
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
		return cli.Usagef("the install line is for machines; for another overlord see: dominion setup overlord --help")
	case !c.line && c.proxy != cli.ProxyFlags{}:
		return cli.Usagef("a proxy is part of the install line; add --install or --cloud-init")
	case c.req.Name == "":
		return cli.Usagef("give the names that the token is for with --name, such as --name 'web*'")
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
			return fmt.Errorf("write the token %s (it was created, but nobody has received it): %w", doc.ID, err)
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
