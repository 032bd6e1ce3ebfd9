package access

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/openid"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/sshagent"
	"dominion/internal/wire/dial"
	"dominion/internal/wire/enrol"
)

const signOnTime = 10 * time.Minute // A person has so long at the provider, unless --wait is given.

// signOn logs in with an ID token. key is nil unless --key was given.
func (a *app) signOn(ctx context.Context, dir string, f *loginFlags, key crypto.Signer, proxy dial.Proxy) (err error) {
	if key, proxy, err = a.repeatLogin(dir, f, key, proxy); err != nil {
		return err
	}
	oc, err := a.loginContext(enrol.SignOnName, f.pin, f.name)
	if err == nil && key == nil {
		key, err = pki.NewKey()
	}
	if err != nil {
		return err
	}
	options := enrol.Options{Address: oc.Overlord, Pin: oc.Pin, Key: key, Dialer: dial.Dialer{Proxy: proxy}}
	granted, err := enrol.AskBySignOn(ctx, options, f.life,
		func(ctx context.Context, at *apipb.ProviderResponse, csr []byte) (string, string, error) {
			tokens, err := a.fetchTokens(ctx, dir, f, at, csr)
			return tokens.ID, tokens.Access, err
		})
	if err != nil {
		return explainUntrusted(err, oc)
	}
	leaf := granted.Chain[0]
	id, _ := pki.IdentityOf(leaf) // It is verified.
	oc.Operator, oc.Name = id.Name, cmp.Or(strings.ToLower(f.name), id.Name)
	a.chooseContext(dir, oc, key)
	if oc.Proxy, err = proxy.SecretURL(); err != nil {
		return err
	}
	if err := a.saveLogin(dir, oc, key, granted.Chain); err != nil {
		return err
	}
	teams, _ := pki.TeamsOf(leaf)
	a.Note("dominion login: logged in as operator %s (teams: %s) at %s until %s; the current context is %s",
		oc.Operator, strings.Join(teams, ", "), oc.Overlord, phrase.StampOf(&leaf.NotAfter), oc.Name)
	return nil
}

// chooseContext keeps a login from replacing one for another fleet, or one by a token.
func (a *app) chooseContext(dir string, oc *client.Context, key crypto.Signer) {
	a.avoidOtherFleet(dir, oc)
	old, err := client.FindContext(dir, oc.Name, "")
	if err == nil && !strings.HasPrefix(old.Operator, pki.SignOnPrefix) {
		oc.Name = nameByFleet(oc)
		old, err = client.FindContext(dir, oc.Name, "")
	}
	if _, inAgent := key.(*sshagent.Key); err == nil && !inAgent {
		if oldKey, _, _ := old.Reusable(); oldKey != nil {
			a.Note("dominion login: this login stores its key in a file; your previous login used a key in " +
				"ssh-agent (--key)")
		}
	}
}

// repeatLogin takes what was not given from the context in use, if that is for the same fleet.
func (a *app) repeatLogin(
	dir string, f *loginFlags, key crypto.Signer, proxy dial.Proxy,
) (crypto.Signer, dial.Proxy, error) {
	last, err := client.FindContext(dir, cmp.Or(f.name, a.Getenv("DOMINION_CONTEXT")), "")
	isBare := a.Overlord == "" && f.pin == ""
	if !isBare && (err != nil || last.Pin != f.pin) {
		return key, proxy, nil
	}
	if err != nil {
		return nil, proxy, cli.Usagef("the first login needs --overlord and --pin; dominion pin prints the pin")
	}
	a.Overlord, f.pin = cmp.Or(a.Overlord, last.Addresses()), last.Pin
	lastKey, lastProxy, err := last.Reusable()
	if strings.HasPrefix(last.Operator, pki.SignOnPrefix) {
		key = cmp.Or(key, lastKey)
		if isBare && last.Name != last.Operator {
			f.name = last.Name
		}
	}
	if isBare && proxy.URL == "" && lastProxy != "" {
		proxy, err = dial.ParseProxy(lastProxy)
	}
	return key, proxy, err
}

// fetchTokens returns the tokens for the overlord. The overlord has no say in one that the user hands over.
func (a *app) fetchTokens(
	ctx context.Context, dir string, f *loginFlags, at *apipb.ProviderResponse, csr []byte,
) (openid.Tokens, error) {
	if token, err := a.ReadTokenOf(f.tokenFile, openid.MaxToken); token != "" || err != nil {
		return openid.Tokens{ID: token}, err
	}
	if at.Issuer == "" {
		return openid.Tokens{}, errors.New("this overlord accepts single sign-on only from CI runners; pass the CI " +
			"job's token with --token-file")
	}

	provider := consent.ProviderOf(at)
	isNew, err := a.checkProvider(dir, f, provider)
	if err != nil {
		return openid.Tokens{}, err
	}
	tokens, err := a.askProvider(ctx, f, at, csr)
	if err == nil && isNew { // An overlord that refuses the token has still seen it, and must not get a second choice.
		err = provider.Remember(dir, f.pin)
	}
	return tokens, err
}

func (a *app) askProvider(
	ctx context.Context, f *loginFlags, at *apipb.ProviderResponse, csr []byte,
) (openid.Tokens, error) {
	login, err := openid.NewLogin(ctx, at)
	if err != nil {
		return openid.Tokens{}, err
	}
	if f.device {
		return login.ByDevice(ctx, func(link, code string) {
			a.Note("dominion login: on any computer, open this page and confirm the code %s:", code)
			a.Note("%s", link)
		})
	}
	return login.ByBrowser(ctx, openid.NonceOf(csr, at.Challenge), func(link string) {
		a.Note("dominion login: open the following page in a browser on this computer (if it has none, use --device):")
		a.Note("%s", link)
		// The link may be an argument: without the verifier of PKCE and the key it gives nobody this login.
		cmd := exec.Command(a.FindBrowser(), link) //nolint:gosec,noctx // The user has chosen it, and it outlives the login.
		if cmd.SysProcAttr = (&syscall.SysProcAttr{Setsid: true}); cmd.Start() == nil {
			go cmd.Wait() //nolint:errcheck // It only reaps the process.
		}
	})
}

// checkProvider refuses another provider than the one that this computer remembers for the fleet. Otherwise a stolen
// overlord could collect tokens for the company's other applications. It reports whether offered is new.
func (a *app) checkProvider(dir string, f *loginFlags, offered consent.Provider) (isNew bool, _ error) {
	known, damage := consent.ReadProvider(dir, f.pin)
	digest := offered.Digest()
	show := func(heading string) {
		a.Note("dominion login: %s:\n  %s", heading, strings.Join(offered.Describe(known), "\n  "))
	}

	switch {
	case f.acceptProvider != "" && !strings.EqualFold(f.acceptProvider, digest):
		show("the overlord offers this sign-on provider")
		return false, fmt.Errorf("the overlord's sign-on provider does not match --accept-provider %.64q, so "+
			"nothing was sent to it; "+
			"ask your administrators", f.acceptProvider)
	case known != nil && known.Digest() == digest:
		return false, nil
	case f.acceptProvider != "" || known == nil && damage == nil:
		show("this computer will remember the provider " + digest + ", and your token from this provider will be " +
			"sent to the overlord")
		return true, nil
	case damage != nil:
		show("the overlord offers this sign-on provider")
		return false, fmt.Errorf("%w; if the values above are correct, repeat the command with: --accept-provider %s",
			damage, digest)
	}
	show("the overlord's sign-on provider has changed since your last login")
	return false, fmt.Errorf("nothing was sent to the provider, because a compromised overlord could use this change "+
		"to collect your token for another application. If your administrators confirm the change, "+
		"repeat the command with: --accept-provider %s",
		digest)
}
