package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/front/admin"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/text/errkind"
	"dominion/internal/wire/enrol"
)

// setupTokenFile keeps the first token in the state directory, so that a second run needs no new one.
const setupTokenFile = "setup.token"

const setupOverlordEnd = `
The overlord %s runs.

%s

Next:
  sudo dominion ping '*'                 see who answers
  sudo dominion run '*' -- uptime        run a command everywhere
  sudo dominion token create --install   get another install line
  sudo dominion operator add NAME        give orders from your own computer
  sudo dominion backup FILE              save keys and store; keep it elsewhere
The manual begins at: man dominion
`

func (a *app) setupOverlordCmd() *cobra.Command {
	var want settings.Config
	var proxy cli.ProxyFlags
	cmd := &cobra.Command{
		Use: "overlord", Short: "Set up the server, and print the install command for machines",
		Long: `Setup overlord writes /etc/dominion/overlord.yaml, starts
dominion-overlord.service, and prints the install line for machines. It is
idempotent: a second run changes nothing. A new installation also gets
dominion-backup.timer, which makes a backup each night.

Each flag is written to overlord.yaml as a key. If the file already has that
key, setup keeps the value in the file.

A new overlord or standby host is confined by the file
/etc/systemd/system/dominion-overlord.service.d/confine.conf. Setup does not
write it for an overlord that has run before, or after you have removed it. A
sub-overlord is never confined, because its agent must carry out orders as root.`,
		Example: `  # Set up the server
  sudo dominion setup overlord
  # Choose the address that machines get
  sudo dominion setup overlord --address dc1.example.org
  # Set up a sub-overlord
  sudo dominion setup overlord --parent top.example.org --pin sha256:… --token-file token`,
		Args: cli.Args(0, 0, "flags only"),
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			s, err := a.beginSetup("overlord")
			if err != nil {
				return err
			}
			p, err := proxy.Read("")
			if err != nil {
				return err
			}
			want.ParentProxy, want.ParentProxyLoginFile = p.URL, proxy.LoginFile
			return s.overlord(ctx, want)
		}),
	}
	fl := cmd.Flags()
	fl.StringVar(&want.Address, "address", "", "`HOST` that machines use to reach this host (default: its full name if that resolves, else its IP address)")
	fl.StringVar(&want.Name, "name", "", "`NAME` of the overlord (default: the host name)")
	fl.StringVar(&want.Listen, "listen", "", "listen on `ADDR` (default :51235)")
	fl.StringVar(&want.Store, "store", "", "`URL` of a PostgreSQL database (default: an SQLite file)")
	fl.StringVar(&want.Parent, "parent", "", "run as a sub-overlord below the overlord at `ADDR`")
	proxy.Register(fl, "through which a sub-overlord reaches its parent")
	fl.StringVar(&want.Join, "join", "", "run as a standby host of the overlord at `ADDR`; needs --store")
	fl.StringVar(&want.Pin, "pin", "", "with --parent or --join: `PIN` of the fleet's root key")
	fl.StringVar(&want.TokenFile, "token-file", "", "with --parent or --join: `FILE` with a token of role overlord")
	return cmd
}

func (s *setupRun) overlord(ctx context.Context, want settings.Config) error {
	if _, err := os.Stat(settings.DefaultConfig); errors.Is(err, fs.ErrNotExist) && want.Address == "" && want.Listen == "" {
		want.Address = resolvingName(ctx)
	}
	if _, err := os.Stat(want.TokenFile); want.TokenFile != "" && err != nil {
		return cli.Usagef("--token-file: the service must be able to read the token from a file: %v", err)
	}
	file, err := setup.Configure[settings.Config](settings.DefaultConfig, []setup.Key{
		{Name: "name", Value: want.Name},
		{Name: "address", Value: want.Address},
		{Name: "listen", Value: want.Listen},
		{Name: "state", Value: absolute(s.a.State)},
		{Name: "store", Value: want.Store},
		{Name: "parent", Value: want.Parent},
		{Name: "parent_proxy", Value: want.ParentProxy},
		{Name: "parent_proxy_login_file", Value: absolute(want.ParentProxyLoginFile)},
		{Name: "join", Value: want.Join},
		{Name: "pin", Value: want.Pin},
		{Name: "token_file", Value: absolute(want.TokenFile)},
	}...)
	if err != nil {
		return cli.BadConfig(err)
	}
	if err := file.Value.Check(); err != nil {
		return cli.Usagef("%v", err)
	}
	state := cmp.Or(file.Value.State, settings.DefaultState)
	switch running, err := overlordAt(ctx, state); {
	case err != nil:
	case setup.HasSystemd() && !s.service.Running(ctx):
		return errors.New("an overlord that was started by hand uses " + state + "; stop it, then run this again")
	case want.Name != "" && !strings.EqualFold(want.Name, running.GetName()),
		file.Changed && cmp.Or(want.Store, want.Parent, want.Join) != "":
		return cli.Usagef("the overlord %s is already running, and setup cannot change its name, store or parent "+
			"after the first start; to move the store: dominion store copy", running.GetName())
	}
	if err := file.Save(s.did); err != nil {
		return err
	}
	if !setup.HasSystemd() {
		return errNoSystemd("overlord", "Then get the install line for machines with: dominion token create --install")
	}
	if _, err := os.Stat(filepath.Join(state, statedir.TLSCert)); errors.Is(err, fs.ErrNotExist) { // a new one
		if err := enableDailyBackup(ctx, s.did); err != nil {
			return err
		}
	}
	if err := s.confineNewOverlord(file.Value, state); err != nil {
		return fmt.Errorf("confine %s: %w", s.service.Unit, err)
	}
	if err := s.service.FitIn(ctx, s.a.Note); err != nil {
		return err
	}
	if err := s.service.Start(ctx, file.Changed); err != nil {
		return err
	}
	return s.awaitOverlord(ctx, state)
}

// confineNewOverlord leaves an overlord that has run before as it is, because its hooks may need anything.
func (s *setupRun) confineNewOverlord(config settings.Config, state string) error {
	if _, err := os.Stat(filepath.Join(state, statedir.TLSCert)); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if config.Parent != "" { // its agent carries out orders as root
		return s.service.Unconfine()
	}
	return s.service.Confine(state, config.Provision.Statedir)
}

// resolvingName returns the full host name if other machines are likely to find this host by it.
func resolvingName(ctx context.Context) string {
	name, _ := os.Hostname()
	if !strings.Contains(name, ".") {
		return ""
	}
	ctx, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()
	if ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name); !slices.ContainsFunc(ips, netip.Addr.IsGlobalUnicast) {
		return ""
	}
	return name
}

// overlordAt returns the status of the overlord that runs in a state directory.
func overlordAt(ctx context.Context, state string) (*apipb.StatusResponse, error) {
	conn, err := client.Dial(ctx, client.Endpoint{State: state})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Fleet.Status(errkind.Keep(ctx), &apipb.StatusRequest{})
}

func (s *setupRun) awaitOverlord(ctx context.Context, state string) error {
	standsBy := false
	err := s.service.Await(ctx, func() bool {
		status, err := overlordAt(ctx, state)
		s.doc.Name, standsBy = status.GetName(), errkind.Is(err, errkind.Standby)
		return err == nil || standsBy
	})
	if err != nil {
		return err
	}
	if standsBy {
		return s.end("This host stands by. For an install line that lists all hosts, run this on the active host: " +
			"dominion token create --install\n")
	}
	conn, err := client.Dial(ctx, client.Endpoint{State: state})
	if err != nil {
		return err
	}
	defer conn.Close()
	text, err := s.firstLine(ctx, conn, filepath.Join(state, setupTokenFile))
	if err != nil {
		return err
	}
	return s.end(setupOverlordEnd, s.doc.Name, text)
}

// firstLine returns the paragraph with the install line. Only the first run makes a token.
func (s *setupRun) firstLine(ctx context.Context, conn *client.Conn, file string) (string, error) {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		made, err := conn.Admin.CreateToken(ctx, &apipb.CreateTokenRequest{Name: "*", Uses: admin.InstallUses, LifeMs: uint64(admin.InstallLife.Milliseconds())})
		if err != nil {
			return "", err
		}
		if err := setup.WriteSecret(file, made.GetToken()); err != nil {
			return "", err
		}
		s.did("made the join token %s", made.GetInfo().GetId())
	}
	secret, err := s.a.ReadToken(file)
	if err != nil {
		return "", err
	}
	all, err := conn.Admin.Tokens(ctx, &apipb.TokensRequest{})
	if err != nil {
		return "", err
	}
	for _, t := range all.GetTokens() {
		if t.GetId() == enrol.TokenID(secret) && t.GetUsed() < t.GetUses() {
			invitation, err := admin.Invite(ctx, conn, secret, all.GetInstall(), nil)
			s.doc.Install = invitation.Line()
			terms := admin.DescribeInstallLine(t, all.GetInstall())
			return fmt.Sprintf("Paste this line on each machine:\n\n  %s\n\n%s", s.doc.Install, terms), err
		}
	}
	return "The install line from the first setup is no longer valid.", nil
}
