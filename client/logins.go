package client

import (
	"crypto"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/sshagent"
)

// Login describes a context, without asking its overlord.
type Login struct {
	Context  string    `json:"context"`
	Current  bool      `json:"current"`
	Operator string    `json:"operator"`
	Overlord string    `json:"overlord"`
	Until    time.Time `json:"until,omitzero"`
	SignOn   bool      `json:"sso"`               // It is by single sign-on, and so does not renew itself.
	InAgent  bool      `json:"ssh_agent"`         // Its key is in ssh-agent.
	Problem  string    `json:"problem,omitempty"` // It says why the context cannot be read.
}

// Logins describes the contexts in dir, sorted by name.
func Logins(dir string) (logins []Login, _ error) {
	names, err := Contexts(dir)
	current, unread := currentContext(dir)
	for _, name := range names {
		c, err := readContext(dir, name)
		if errors.Is(err, fs.ErrNotExist) { // This login was never finished.
			continue
		}
		if err == nil {
			_, err = c.load()
		}
		l := Login{Context: name}
		if err != nil {
			l.Problem = err.Error()
		} else {
			l = c.describe()
		}
		l.Current = name == current
		logins = append(logins, l)
	}
	return logins, errors.Join(err, unread)
}

// Login describes the context in use. On the overlord's socket it is zero.
func (c *Conn) Login() Login {
	if c.context == nil {
		return Login{}
	}
	return c.context.describe()
}

func (c *Context) describe() Login {
	cert := c.certificate()
	_, inAgent := cert.PrivateKey.(*sshagent.Key)
	return Login{
		Context: c.Name, Current: true, Operator: c.Operator, Overlord: c.Overlord, Until: cert.Leaf.NotAfter,
		SignOn: pki.IsSignOn(cert.Leaf), InAgent: inAgent,
	}
}

// Reusable returns what another login takes over from a context: its key if that is in ssh-agent, or else nil, and the
// URL of its proxy, with the password.
func (c *Context) Reusable() (key crypto.Signer, proxy string, err error) {
	if text, err := readFile(c.dir, agentKeyFile); err == nil {
		if key, err = sshagent.ParseKey(text); err != nil {
			return nil, "", err
		}
	}
	proxy, err = c.proxy.SecretURL()
	return key, proxy, err
}

// Logout deletes the key and the certificate of a context. The overlord does not learn of it. What the context
// remembers of the audit log and of machines' keys stays for the next login.
func Logout(dir, name string) error {
	path, err := contextPath(dir, name)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(path, configFile)); err != nil {
		return call.Errorf(call.NotFound, "context %q not found; see: dominion login list", name)
	}
	d, err := lockContext(path)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := removeFiles(d, keyFile, newKeyFile, agentKeyFile, loginFile, certFile, configFile); err != nil {
		return fmt.Errorf("delete context %s: %w", name, err)
	}
	if current, err := currentContext(dir); current != filepath.Base(path) {
		return err
	}
	return os.Remove(filepath.Join(dir, currentFile))
}

func removeFiles(d *pki.Dir, names ...string) error {
	for _, name := range names {
		if err := d.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// loadKey reads the key of a context, or the name of one in ssh-agent.
func loadKey(d *pki.Dir) (crypto.Signer, error) {
	if text, err := d.ReadFile(agentKeyFile); err == nil {
		return sshagent.ParseKey(text)
	}
	return d.LoadKey(keyFile)
}

// saveKey replaces a key of either kind.
func saveKey(d *pki.Dir, key crypto.Signer) error {
	if inAgent, ok := key.(*sshagent.Key); ok {
		if err := d.WriteFile(agentKeyFile, inAgent.Marshal()); err != nil {
			return err
		}
		return removeFiles(d, keyFile)
	}
	text, err := pki.MarshalKey(key)
	if err == nil {
		err = d.WriteFile(keyFile, text)
	}
	if err != nil {
		return err
	}
	return removeFiles(d, agentKeyFile)
}

func isKeyOf(key crypto.Signer, public crypto.PublicKey) bool {
	own, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && own.Equal(public)
}
