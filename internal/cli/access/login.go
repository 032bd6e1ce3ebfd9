package access

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"dominion/call"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/sshagent"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/enrol"
)

type loginFlags struct {
	pin, tokenFile, name, keyFile, use string
	acceptProvider                     string
	wait, life                         time.Duration
	sso, device, list                  bool
	proxy                              cli.ProxyFlags
}

func (a *app) loginCmd() *cobra.Command {
	var given loginFlags
	cmd := &cobra.Command{
		Use:   "login --overlord ADDR --pin PIN (NAME | --sso)",
		Short: "Log in as an operator from this machine",
		Long: `Login creates a key on this computer, and gets a certificate for it as operator
NAME. It saves both in ~/.config/dominion as a context (a named login). All
commands then use that context to reach the overlord.

The new context is named after the operator. If a login for another fleet
already has that name, that login is kept and the new name gets a suffix.

You need the pin, which is the fingerprint of the fleet's root key. To print it,
run dominion pin on the overlord's host. The server that you log in to must be
an overlord whose certificate comes directly from that root key.

An administrator creates your token with dominion operator add. Without a token,
login waits until an administrator runs dominion cert sign; you can interrupt it
and run it again.

With --sso you log in through your company's single sign-on provider instead,
for 12 hours. After the first time, --sso needs no other flag. A CI job passes
the token that its CI platform issues. This computer remembers the fleet's
provider. If the overlord later names a different provider, login refuses it
until you accept it with --accept-provider.`,
		Example: `  # Log in with a token
  dominion login --overlord dc1 --pin sha256:… --token-file alice.token alice
  # Log in to a second fleet, and wait until somebody runs cert sign
  dominion login --overlord 10.0.0.1:51235 --pin sha256:… --context lab alice
  # Log in by single sign-on
  dominion login --sso --overlord dc1 --pin sha256:…
  # Go through a proxy
  dominion login --overlord dc1:443 --pin sha256:… --proxy proxy:3128 alice`,
		Args: func(cmd *cobra.Command, words []string) error {
			if slices.ContainsFunc([]string{"sso", "device", "list", "use"}, cmd.Flags().Changed) {
				return cli.Args(0, 0, "flags only")(cmd, words)
			}
			return cli.Args(1, 1, "the operator's name")(cmd, words)
		},
		RunE: a.Action(func(ctx context.Context, _ *cobra.Command, words []string) error {
			return a.runLogin(ctx, &given, words)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&given.pin, "pin", "", "`PIN` (fingerprint) of the fleet's root key, sha256:…")
	f.StringVar(&given.tokenFile, "token-file", "", "read the token from `FILE`; - is standard input (or DOMINION_TOKEN)")
	f.StringVar(&a.Overlord, "overlord", "",
		"`ADDR` of the overlord, HOST[:PORT]; separate several hosts of one overlord by commas")
	f.StringVar(&a.Context, "context", "", "`NAME` of the new context (default: the operator's name)")
	given.proxy.Register(f, "to use for every connection of this context (or "+cli.ProxyVariable+")")
	f.DurationVar(&given.wait, "wait", 0, "stop waiting after `DURATION` (default: never; 10m with --sso)")
	f.BoolVar(&given.sso, "sso", false, "log in by single sign-on, in a browser")
	f.BoolVar(&given.device, "device", false, "like --sso, but use a browser on another computer")
	f.DurationVar(&given.life, "for", 0, "with --sso: stay logged in for `DURATION` (default: 12h; 1h for a CI job)")
	f.StringVar(&given.acceptProvider, "accept-provider", "",
		"with --sso: accept the provider with this `DIGEST`, and refuse any other")
	f.StringVar(&given.keyFile, "key", "", "use the key in ssh-agent whose public key is in `FILE`")
	f.BoolVar(&given.list, "list", false, "list your logins")
	f.StringVar(&given.use, "use", "", "switch to the saved login `CONTEXT`")
	_ = cmd.RegisterFlagCompletionFunc("use", completeLogins) // The flag exists.
	return cmd
}

func (a *app) runLogin(ctx context.Context, f *loginFlags, words []string) error {
	dir, err := client.ContextsDir()
	f.name = a.Context
	f.sso = f.sso || f.device
	switch {
	case err != nil:
		return err
	case f.list:
		return a.listLogins(dir)
	case f.use != "":
		return a.useLogin(dir, f.use)
	case f.life != 0 && (!f.sso || f.life < time.Second):
		return cli.Usagef("--for requires --sso and a duration of at least 1s; logins without --sso are renewed " +
			"automatically")
	case f.acceptProvider != "" && !f.sso:
		return cli.Usagef("--accept-provider needs --sso")
	case f.sso:
		f.wait = cmp.Or(f.wait, signOnTime)
	case len(words) == 0:
		return cli.Usagef("specify an operator name, or use --sso")
	}
	proxy, err := f.proxy.Read(a.Getenv(cli.ProxyVariable))
	if err != nil {
		return err
	}
	var key crypto.Signer
	if f.keyFile != "" {
		if key, err = a.readAgentKey(f.keyFile); err != nil {
			return err
		}
	}
	if f.wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, f.wait, fmt.Errorf("timed out after %s waiting for a certificate",
			f.wait))
		defer cancel()
	}
	if f.sso {
		return a.signOn(ctx, dir, f, key, proxy)
	}
	return a.login(ctx, dir, words[0], f, key, proxy)
}

func (a *app) readAgentKey(file string) (key *sshagent.Key, _ error) {
	text, err := cli.ReadText(a.Stdin, file, sshagent.MaxKeyFile)
	if err == nil {
		key, err = sshagent.ParseKey(text)
	}
	if err != nil {
		return nil, cli.Usagef("--key %s: %v", file, err)
	}
	return key, key.CheckLoaded()
}

func explainUntrusted(err error, oc *client.Context) error {
	if errors.Is(err, pki.ErrUntrusted) {
		return fmt.Errorf("%w; check that the pin is correct and that %s is the address of an overlord",
			err, oc.Overlord)
	}
	return err
}

// loginContext validates the arguments of login and returns the context to create.
func (a *app) loginContext(operator, pin, name string) (*client.Context, error) {
	id, err := input.Name(operator)
	if err != nil {
		return nil, cli.Usagef("%q is not a valid operator name: use letters, digits, hyphens and dots; to give "+
			"the overlord's address, use --overlord", operator)
	}
	if a.Overlord == "" {
		return nil, cli.Usagef("specify the overlord's address with --overlord HOST:PORT")
	}
	addr, err := client.Address(a.Overlord)
	if err != nil {
		return nil, cli.Usagef("--overlord: %v", call.DetailOf(err))
	}
	if pin == "" {
		return nil, cli.Usagef("specify the fleet's pin with --pin; to print it, run this on the overlord's host: " +
			"dominion pin")
	}
	if err := pki.CheckPin(pin); err != nil {
		return nil, cli.Usagef("--pin: %v", err)
	}
	name = cmp.Or(name, id)
	parsed, err := input.Name(name)
	if err != nil {
		return nil, cli.Usagef("--context %q is not a valid name: use letters, digits, hyphens and dots", name)
	}
	return &client.Context{Name: parsed, Overlord: addr, Pin: pin, Operator: id}, nil
}

// login gets a certificate by a token or a signature. key is nil unless --key was given.
func (a *app) login(
	ctx context.Context, dir, operator string, f *loginFlags, key crypto.Signer, proxy dial.Proxy,
) error {
	const cmd = "dominion login"
	oc, err := a.loginContext(operator, f.pin, f.name)
	if err != nil {
		return err
	}
	if f.name == "" {
		a.avoidOtherFleet(dir, oc)
	}
	if err := client.CheckLogin(dir, oc); err != nil {
		return err
	}

	token, err := a.ReadToken(f.tokenFile)
	if err == nil && key == nil {
		key, err = client.PrepareLogin(dir, oc.Name)
	}
	if err != nil {
		return err
	}
	granted, err := enrol.Ask(ctx, enrol.Options{
		Address: oc.Overlord, Pin: oc.Pin, Identity: pki.Identity{Role: pki.Operator, Name: oc.Operator}, Key: key, Token: token,
		Attempts: 3, Progress: a.loginProgress(cmd, oc.Operator), Dialer: dial.Dialer{Proxy: proxy},
	})
	if err != nil {
		return explainUntrusted(err, oc)
	}
	if oc.Proxy, err = proxy.SecretURL(); err != nil {
		return err
	}
	if err := a.saveLogin(dir, oc, key, granted.Chain); err != nil {
		return err
	}
	leaf := granted.Chain[0]
	a.Note("%s: logged in as operator %s at %s; the certificate is valid until %s and is renewed automatically "+
		"while in use; the current context is %s",
		cmd, oc.Operator, oc.Overlord, leaf.NotAfter.UTC().Format(time.RFC3339), oc.Name)
	return nil
}

// loginProgress returns a callback that explains the wait for the certificate, without repeats.
func (a *app) loginProgress(cmd, operator string) func(enrol.Progress) {
	last := ""
	return func(p enrol.Progress) {
		text := fmt.Sprintf("waiting for an administrator to run: dominion cert sign %s; the key's fingerprint is %s",
			operator, p.Fingerprint)
		if p.Err != nil {
			text = fmt.Sprintf("%v; trying again", p.Err)
		}
		if text != last {
			a.Note("%s: %s", cmd, text)
		}
		last = text
	}
}

func hasPin(_ *cli.App, cmd *cobra.Command, _ string) (bool, error) {
	return cmd.Flags().Changed("pin"), nil
}
