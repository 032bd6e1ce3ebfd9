package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/deploy/setup"
	"dominion/internal/minion"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/identity"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/enrol"
)

// minionTokenFile holds the token if setup cannot start the agent.
const minionTokenFile = "/etc/dominion/minion.token" //nolint:gosec // a path

func (a *app) setupMinionCmd() *cobra.Command {
	var f MinionFlags
	cmd := &cobra.Command{
		Use: "minion --overlord ADDR --pin PIN", Short: "Enrol this machine, and set up its agent",
		Long: `Setup minion enrols this machine, writes /etc/dominion/minion.yaml, starts
dominion-minion.service, and waits until the agent is connected. The install
line runs it for you. It is idempotent: a second run changes nothing. If the
machine was revoked, a token made with --replace enrols it again with a new key.

Without a token, or if the name is taken, the agent waits for dominion cert sign on
the overlord, and the exit status is 3. Only an ephemeral token is stored, so
that the agent can keep asking with it.`,
		Example: "  # Enrol this machine\n  sudo dominion setup minion --overlord dc1.example.org --pin sha256:… --token-file token",
		Args:    cli.Args(0, 0, "flags only"),
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			s, err := a.beginSetup("minion")
			if err != nil {
				return err
			}
			return s.minion(ctx, &f)
		}),
	}
	fl := cmd.Flags()
	fl.StringArrayVar(&f.overlords, "overlord", nil, "`ADDR` of the overlord; repeat it for each of its hosts")
	fl.StringVar(&f.pin, "pin", "",
		"`PIN` (fingerprint) of the fleet's root key; dominion pin prints it on the overlord")
	fl.StringVar(&f.Name, "name", "", "`NAME` of this machine (default: its host name)")
	fl.StringVar(&f.tokenFile, "token-file", "", "`FILE` with a join token, or - for standard input (or DOMINION_TOKEN)")
	f.proxy.Register(fl, "through which the agent connects (or "+cli.ProxyVariable+")")
	fl.StringVar(&f.roster, "roster", "", "accept only orders that the roster with this `DIGEST` allows; dominion roster status prints it")
	fl.BoolVar(&f.newIdentity, "new-identity", false, "for a clone: delete the key and history, and enrol under --name")
	fl.StringVar(&a.State, "state", "", "state `DIR` (default /var/lib/dominion/minion)")
	return cmd
}

// minionFile returns the configuration that the flags ask for.
func (s *setupRun) minionFile(f *MinionFlags, token string, proxy dial.Proxy) (*setup.Config[minion.Config], error) {
	keys := []setup.Key{{Name: "pin", Value: f.pin}, {Name: "state", Value: absolute(s.a.State)}}
	keys = append(keys, setup.Key{Name: "proxy", Value: proxy.URL},
		setup.Key{Name: "roster", Value: f.roster, Yield: true})
	login, _ := proxy.Login() // It reads no file.
	if login != "" {
		keys = append(keys, setup.Key{Name: "proxy_login_file", Value: cli.ProxyLoginFile})
	}
	if len(f.overlords) > 0 {
		keys = append(keys, setup.Key{Name: "overlords", Value: f.overlords, Yield: true})
	}
	// A name in the file keeps the certificate usable when the host name changes. Without systemd this may
	// be an image under construction, whose machines will have other names.
	host := ""
	if setup.HasSystemd() {
		host, _ = os.Hostname() // without one, Check asks for a name
	} else if token != "" {
		keys = append(keys, setup.Key{Name: "token_file", Value: minionTokenFile})
	}
	// After a rename the file has the old name.
	isEnrolledName := f.Name != "" && f.Name == identity.EnrolledName(cmp.Or(s.a.State, minion.DefaultState))
	file, err := setup.Configure[minion.Config](minion.DefaultConfig, append(keys, setup.Key{
		Name: "name", Value: cmp.Or(f.Name, host), Yield: f.Name == "", Replace: f.newIdentity || isEnrolledName,
		Advice: "to enrol this machine again under that name, add --new-identity",
	})...)
	if err != nil {
		return nil, cli.BadConfig(err)
	}
	file.Value.ProxyLogin = login
	if has := file.Value.Overlords; slices.ContainsFunc(f.overlords, func(a string) bool { return !slices.Contains(has, a) }) {
		s.a.Note("the overlords in %s were not changed (%s); to use %s, edit that file",
			minion.DefaultConfig, strings.Join(has, ", "), strings.Join(f.overlords, ", "))
	}
	const otherName = "; specify another name with --name, or end the install line with: | sudo sh -s -- --name web1"
	s.doc.Name = strings.ToLower(file.Value.Name)
	if first, _, _ := strings.Cut(s.doc.Name, "."); first == "localhost" && f.Name == "" {
		return nil, cli.Usagef("the host name %s is not unique%s", s.doc.Name, otherName)
	}
	if _, err := input.Name(s.doc.Name); err != nil && s.doc.Name != "" {
		return nil, cli.Usagef("%v%s", err, otherName)
	}
	return file, cli.BadConfig(file.Value.Check())
}

func (s *setupRun) minion(ctx context.Context, f *MinionFlags) error {
	token, err := s.a.ReadToken(f.tokenFile)
	if err != nil {
		return err
	}
	proxy, err := s.minionProxy(ctx, f)
	if err != nil {
		return err
	}
	file, err := s.minionFile(f, token, proxy)
	if err != nil {
		return err
	}
	if f.newIdentity {
		if err := s.resetIdentity(ctx, f, file); err != nil {
			return err
		}
	}
	if !setup.HasSystemd() {
		if token != "" {
			err = setup.WriteSecret(minionTokenFile, token)
		}
		return cmp.Or(err, s.saveProxyLogin(file.Value.ProxyLogin), file.Save(s.did),
			errNoSystemd("minion", "The agent enrols at its first start."))
	}
	connected := func() bool { return s.minionConnected(ctx) }
	var waiting error
	// Enrolling checks a new pin or name against the state, and a new login against the proxy.
	if file.Changed || isNewProxyLogin(file.Value.ProxyLogin) || !s.service.Running(ctx) || !connected() {
		waiting = s.enrol(ctx, file.Value, token)
		if waiting != nil && !errors.Is(waiting, identity.ErrWaiting) && !errors.Is(waiting, identity.ErrKeepsAsking) {
			return waiting
		}
	}
	if err := s.saveProxyLogin(file.Value.ProxyLogin); err != nil {
		return err
	}
	if err := file.Save(s.did); err != nil {
		return err
	}
	if err := s.service.FitIn(ctx, s.a.Note); err != nil {
		return err
	}
	if err := s.service.Start(ctx, file.Changed); err != nil {
		return err
	}
	if errors.Is(waiting, identity.ErrKeepsAsking) {
		return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf("%v. The agent is running, and will keep trying to enrol",
			waiting))
	}
	if waiting != nil {
		return cli.ExitWith(cli.ExitIncomplete, fmt.Sprintf("%v. The agent is running, and will connect once you "+
			"sign its request; on the overlord see: dominion cert pending", waiting))
	}
	if err := s.service.Await(ctx, connected); err != nil {
		return err
	}
	s.doc.Name = cmp.Or(identity.EnrolledName(cmp.Or(file.Value.State, minion.DefaultState)), s.doc.Name)
	return s.end("%s has joined the fleet. On the overlord try: sudo dominion ping %[1]s\n", s.doc.Name)
}

// minionConnected reports whether the service has a session. An older unit reports no status, and counts as connected.
func (s *setupRun) minionConnected(ctx context.Context) bool {
	return strings.HasPrefix(s.service.Property(ctx, "StatusText"), agent.StatusConnected) ||
		s.service.Property(ctx, "NotifyAccess") == "none"
}

// enrol gets the certificate in this process, so that no file holds an ordinary token and the user sees a refusal.
func (s *setupRun) enrol(ctx context.Context, cfg minion.Config, token string) (err error) {
	if s.service.Running(ctx) { // the service locks the state directory
		if err := s.service.Systemctl(ctx, "stop"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.service.Start(context.WithoutCancel(ctx), false)) }()
	}
	s.a.Note("enrolling as %s", s.doc.Name)
	cfg.Token = token
	if err = minion.EnrolOnce(ctx, cfg); errors.Is(err, pki.ErrLocked) {
		return errors.New("an agent that was started by hand is running on this machine; stop it, then run this again")
	}
	state := cmp.Or(cfg.State, minion.DefaultState)
	if has := identity.EnrolledName(state); err != nil && has != "" && has != s.doc.Name {
		return fmt.Errorf("%w; to enrol this machine again under that name, add --new-identity --name %s",
			err, s.doc.Name)
	}
	if enrol.NeedsNewKey(err) { // That key is refused for good, so nothing of use is lost.
		if err := minion.ResetRevoked(state); err != nil {
			return err
		}
		s.did("replaced the revoked key of %s", s.doc.Name)
		err = minion.EnrolOnce(ctx, cfg)
	}
	return err
}

// minionProxy returns the proxy that setup gives the agent, or the zero Proxy. A service lacks the environment
// of this shell, so the environment's proxy is taken over if the overlord cannot be reached without it.
func (s *setupRun) minionProxy(ctx context.Context, f *MinionFlags) (dial.Proxy, error) {
	p, err := f.proxy.Read(s.a.Getenv(cli.ProxyVariable))
	if err != nil || p.URL != "" || !setup.HasSystemd() || s.minionConnected(ctx) && s.service.Running(ctx) {
		return p, err
	}
	has, _ := minion.LoadConfig(minion.DefaultConfig) // Setup reports a bad file later.
	if has.Proxy != "" {
		return p, nil
	}
	if len(has.Overlords) == 0 {
		has.Overlords = f.overlords
	}
	var addrs []string
	for _, text := range has.Overlords {
		if addr, err := client.Address(text); err == nil {
			addrs = append(addrs, addr)
		}
	}
	if p = (dial.Dialer{}).NeededProxy(ctx, addrs); p.URL != "" {
		s.a.Note("the overlord is not reachable directly; using the proxy %s from the environment", p)
	}
	return p, nil
}

// saveProxyLogin writes the login that setup was given, if the file has another.
func (s *setupRun) saveProxyLogin(login string) error {
	if !isNewProxyLogin(login) {
		return nil
	}
	if err := setup.WriteSecret(cli.ProxyLoginFile, login); err != nil {
		return err
	}
	s.did("wrote %s", cli.ProxyLoginFile)
	return nil
}

func isNewProxyLogin(login string) bool {
	has, _ := dial.Proxy{LoginFile: cli.ProxyLoginFile}.Login() // A file that cannot be used is written again.
	return login != "" && login != has
}
