package client

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"go.yaml.in/yaml/v3"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// CheckLogin returns an error with the code Conflict if oc.Name is taken by a login at another fleet than that of
// oc.Pin. Call it before a token is spent.
func CheckLogin(dir string, oc *Context) error {
	path, err := contextPath(dir, oc.Name)
	if err != nil {
		return err
	}

	pin, where := readIssuerPin(path), ""
	if old, err := readContext(dir, oc.Name); err == nil {
		pin, where = old.Pin, ", at "+old.Overlord
	}
	if pin == "" || pin == oc.Pin {
		return nil
	}
	return call.Errorf(call.Conflict, "context %s is a login for another fleet%s, so it was not replaced; choose "+
		"another name with --context, or log out of it first", oc.Name, where)
}

// readIssuerPin returns the pin of the root in a context's certificate chain, or "". It identifies the fleet of a
// login whose config.yaml has a mistake.
func readIssuerPin(path string) string {
	text, err := readFile(path, certFile)
	if err != nil {
		return ""
	}
	chain, err := pki.ParseCerts(text)
	if err != nil || len(chain) < 2 {
		return ""
	}
	return pki.Pin(chain[len(chain)-1])
}

// PrepareLogin creates a context's directory and the key for its certificate request. An unfinished login
// keeps its key, so that a request that awaits signing stays usable.
func PrepareLogin(dir, name string) (*ecdsa.PrivateKey, error) {
	path, err := contextPath(dir, name)
	if err != nil {
		return nil, err
	}
	wrap := func(err error) error { return fmt.Errorf("create context %s: %w", name, err) }
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, wrap(err)
	}
	d, err := pki.OpenDir(path)
	if err != nil {
		return nil, wrap(err)
	}
	defer d.Close() // LoadOrCreateKey has synced
	key, err := d.LoadOrCreateKey(newKeyFile)
	if err != nil {
		return nil, wrap(err)
	}
	return key, nil
}

// FinishLogin writes the context that PrepareLogin began, and makes it the current one. chain is the chain
// issued for its key, leaf first and root last. oc's Name, Overlord, Pin and Operator must be set.
//
// It refuses what CheckLogin refuses. SaveLogin can then save the same key and chain under another name.
func FinishLogin(dir string, oc *Context, chain []*x509.Certificate) error {
	return SaveLogin(dir, oc, nil, chain)
}

// SaveLogin is FinishLogin for a key from elsewhere. A nil key stands for that of PrepareLogin.
func SaveLogin(dir string, oc *Context, key crypto.Signer, chain []*x509.Certificate) error {
	path, err := contextPath(dir, oc.Name)
	if err != nil {
		return err
	}
	wrap := func(err error) error { return fmt.Errorf("write context %s: %w", oc.Name, err) }
	var proxy dial.Proxy
	if oc.Proxy != "" {
		if proxy, err = dial.ParseProxy(oc.Proxy); err != nil {
			return wrap(err)
		}
	}
	cfg, err := yaml.Marshal(contextConfig{Overlord: oc.Overlord, Pin: oc.Pin, Operator: oc.Operator, Proxy: proxy.URL})
	if err != nil {
		return wrap(err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return wrap(err)
	}
	d, err := lockContext(path) // another process may be renewing the certificate
	if err != nil {
		return wrap(err)
	}
	defer d.Close() // WriteFile has synced
	if key == nil {
		if key, err = d.LoadKey(newKeyFile); err != nil {
			return wrap(err)
		}
	}
	root := chain[len(chain)-1]
	trust, err := pki.NewTrust(root)
	if err != nil {
		return wrap(err)
	}
	if pki.Pin(root) != oc.Pin {
		return wrap(errors.New("the issued certificate does not chain to the pinned root certificate"))
	}
	if err := oc.set(trust, key, chain); err != nil {
		return wrap(err)
	}
	if err := CheckLogin(dir, oc); err != nil {
		return err
	}
	if err := errors.Join(saveProxyLogin(d, proxy), saveKey(d, key)); err != nil {
		return wrap(err)
	}
	// Write the certificate last: a context is complete once its certificate matches its key.
	for _, f := range []struct {
		name string
		data []byte
	}{{rootFile, pki.MarshalCerts(root)}, {configFile, cfg}, {certFile, pki.MarshalCerts(chain...)}} {
		if err := d.WriteFile(f.name, f.data); err != nil {
			return wrap(err)
		}
	}
	if err := removeFiles(d, newKeyFile); err != nil {
		return wrap(err)
	}
	return UseContext(dir, oc.Name)
}

// saveProxyLogin writes the login of a proxy, or removes that of an earlier one.
func saveProxyLogin(d *pki.Dir, proxy dial.Proxy) error {
	login, err := proxy.Login()
	if err != nil {
		return err
	}
	if login != "" {
		return d.WriteFile(loginFile, []byte(login+"\n"))
	}
	return removeFiles(d, loginFile)
}

// UseContext makes a context the current one.
func UseContext(dir, name string) error {
	if err := writeFile(dir, currentFile, []byte(name+"\n")); err != nil {
		return fmt.Errorf("switch to context %s: %w", name, err)
	}
	return nil
}
