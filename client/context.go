package client

import (
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"dominion/call"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// DefaultPort is the overlord's port if an address has none.
const DefaultPort = "51235"

// The files of a context's directory.
const (
	keyFile      = "key.pem"     // PKCS#8, 0600
	newKeyFile   = "key.new.pem" // of an unfinished login
	agentKeyFile = "key.pub"     // in the place of keyFile, if the key is in ssh-agent
	certFile     = "cert.pem"    // the operator's certificate, then the root's
	rootFile     = "root.crt"
	configFile   = "config.yaml"
	loginFile    = "proxy.login" // USER:PASSWORD, if the proxy wants them
	currentFile  = "current"     // beside the contexts; names the current one
)

// Context is an operator's identity in one fleet. Each has its own directory below ContextsDir.
type Context struct {
	Name     string // of the directory
	Overlord string // host:port
	Pin      string // of the fleet's root
	Operator string // name in the certificate
	// Proxy is the URL of an HTTP proxy for all connections, or empty. FinishLogin moves a login in it to a file.
	Proxy string

	proxy dial.Proxy // has the login too
	dir   string
	home  string // host:port from config.yaml, where the certificate is renewed

	mu   sync.Mutex // guards cert
	cert tls.Certificate
}

// contextConfig is config.yaml.
type contextConfig struct {
	Overlord string `yaml:"overlord"`        // host:port of the overlord
	Pin      string `yaml:"pin"`             // sha256:… of the root's public key
	Operator string `yaml:"operator"`        // name in the operator's certificate
	Proxy    string `yaml:"proxy,omitempty"` // URL without a login
}

// ContextsDir returns the default directory of contexts: "dominion" in XDG_CONFIG_HOME, or else in ~/.config,
// on macOS too. An Endpoint can override it.
func ContextsDir() (string, error) {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if dir == "" {
		home, err := findHome()
		if err != nil {
			return "", fmt.Errorf("find the directory of saved logins: %w", err)
		}
		dir = filepath.Join(home, ".config")
	} else if !filepath.IsAbs(dir) {
		return "", errors.New("find the directory of saved logins: $XDG_CONFIG_HOME must be an absolute path")
	}
	return filepath.Join(dir, "dominion"), nil
}

// findHome returns the user's home directory, even in a service of systemd, which has no HOME.
func findHome() (string, error) {
	home, err := os.UserHomeDir()
	if err != nil {
		if u, unknown := user.LookupId(strconv.Itoa(os.Getuid())); unknown == nil && u.HomeDir != "" {
			return u.HomeDir, nil
		}
	}
	return home, err
}

// Address checks an overlord's address and adds the default port. Commas separate the addresses of an
// overlord with several hosts.
func Address(s string) (string, error) {
	addrs := strings.Split(s, ",")
	for i, a := range addrs {
		var err error
		if addrs[i], err = address(a); err != nil {
			return "", err
		}
	}
	return strings.Join(addrs, ","), nil
}

func address(s string) (string, error) {
	addr, err := input.Dial(s, DefaultPort)
	if err != nil {
		return "", call.Errorf(call.Invalid,
			"%v; use HOST or HOST:PORT, and separate several hosts of one overlord with commas", err)
	}
	return addr, nil
}

// FindContext reads the context called name. Without a name, it finds the context whose overlord is at
// addr; without either, the current one. With both, addr overrides the context's address. The error wraps
// fs.ErrNotExist if there is no such context.
func FindContext(dir, name, addr string) (*Context, error) {
	if addr != "" {
		var err error
		if addr, err = Address(addr); err != nil {
			return nil, err
		}
	}
	current, err := currentContext(dir)
	if err != nil {
		return nil, err
	}
	switch {
	case name != "":
		c, err := readContext(dir, name)
		if err == nil && addr != "" {
			c.Overlord = addr
		}
		return c, err
	case addr != "":
		return contextFor(dir, current, addr)
	case current == "":
		return nil, &missingError{call.Errorf(call.NotFound, "no current context is set in %s; create one with: "+
			"dominion login", dir)}
	}
	return readContext(dir, current)
}

// missingError is a *call.Error that is also fs.ErrNotExist.
type missingError struct{ err *call.Error }

func (e *missingError) Error() string   { return e.err.Error() }
func (e *missingError) Unwrap() []error { return []error{e.err, fs.ErrNotExist} }

// contextFor finds a context for an address, and prefers the current one.
func contextFor(dir, current, addr string) (*Context, error) {
	names, err := Contexts(dir)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Compare(fmt.Sprint(a != current), fmt.Sprint(b != current))
	})
	for _, n := range names {
		if c, err := readContext(dir, n); err == nil && c.Overlord == addr {
			return c, nil
		}
	}
	for _, n := range names {
		if c, err := readContext(dir, n); err == nil && c.hasLearnt(addr) {
			c.Overlord = addr
			return c, nil
		}
	}
	return nil, &missingError{call.Errorf(call.NotFound,
		"no context in %s matches the overlord at %s; create one with: dominion login --overlord %s --pin PIN NAME; "+
			"or use a context of the same fleet with --context NAME", dir, addr, addr)}
}

// Contexts returns the sorted names of the contexts in dir, or none if dir does not exist.
func Contexts(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list contexts: %w", err)
	}
	var names []string
	for _, e := range entries {
		if _, err := call.ParseName(e.Name()); err == nil && e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func currentContext(dir string) (string, error) {
	b, err := readFile(dir, currentFile)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read the current context: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

func contextPath(dir, name string) (string, error) {
	clean, err := call.ParseName(name)
	if err != nil {
		return "", call.Errorf(call.Invalid, "%q is not a valid context name; use letters, digits, hyphens and dots",
			name)
	}
	return filepath.Join(dir, clean), nil
}

func readContext(dir, name string) (*Context, error) {
	path, err := contextPath(dir, name)
	if err != nil {
		return nil, err
	}
	b, err := readFile(path, configFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &missingError{call.Errorf(call.NotFound, "context %q not found in %s; create it with: dominion "+
			"login", name, dir)}
	}
	if err != nil {
		return nil, fmt.Errorf("read context %s: %w", name, err)
	}
	cfg, err := config.Parse[contextConfig](configFile, b)
	if err != nil {
		return nil, fmt.Errorf("read context %s: %w", name, err)
	}
	cfg.Pin = input.Lower(cfg.Pin)
	c := &Context{Name: filepath.Base(path), Pin: cfg.Pin, Operator: cfg.Operator, dir: path}
	if c.Overlord, err = Address(cfg.Overlord); err != nil {
		return nil, fmt.Errorf("read context %s: overlord: %w", name, err)
	}
	if err := pki.CheckPin(cfg.Pin); err != nil {
		return nil, fmt.Errorf("read context %s: pin: %w", name, err)
	}
	if c.proxy, err = contextProxy(cfg.Proxy, path); err != nil {
		return nil, fmt.Errorf("read context %s: proxy: %w", name, err)
	}
	c.home, c.Proxy = c.Overlord, c.proxy.URL
	return c, nil
}

// Addresses returns Overlord, with the addresses that the overlord has announced since the login.
func (c *Context) Addresses() string {
	if c.Overlord == c.home {
		return readMoved(c.dir, c.home)
	}
	return c.Overlord
}

// contextProxy returns the proxy of the context in dir. A login may stand in the URL, since the directory is private.
func contextProxy(url, dir string) (dial.Proxy, error) {
	if url == "" {
		return dial.Proxy{}, nil
	}
	p, err := dial.ParseProxy(url)
	if _, missing := os.Stat(filepath.Join(dir, loginFile)); missing == nil {
		p.LoginFile = filepath.Join(dir, loginFile)
	}
	return p, err
}

// load reads the key and certificate, and checks that they belong together and to the context. The
// returned trust accepts only the context's root.
func (c *Context) load() (*pki.Trust, error) {
	wrap := func(err error) error {
		return fmt.Errorf("read context %s: %w; to recreate it, run dominion login", c.Name, err)
	}
	d, err := pki.OpenDir(c.dir)
	if err != nil {
		return nil, wrap(err)
	}
	defer d.Close() // only read from
	key, err := loadKey(d)
	if err != nil {
		return nil, wrap(err)
	}
	chain, err := readCerts(d, certFile)
	if err != nil {
		return nil, wrap(err)
	}
	root, err := readCerts(d, rootFile)
	if err != nil {
		return nil, wrap(err)
	}
	if pki.Pin(root[0]) != c.Pin {
		return nil, wrap(fmt.Errorf("the root certificate %s does not match the pin in %s", rootFile, configFile))
	}
	trust, err := pki.NewTrust(root[0])
	if err != nil {
		return nil, wrap(err)
	}
	if err := c.set(trust, key, chain); err != nil {
		return nil, wrap(err)
	}
	return trust, nil
}

// set verifies a chain for the context's key and starts to use it.
func (c *Context) set(trust *pki.Trust, key crypto.Signer, chain []*x509.Certificate) error {
	v, err := trust.Verify(chain, time.Time{}) // fresh checks the dates, and gives better advice
	if err != nil {
		return err
	}
	want := pki.Identity{Role: pki.Operator, Name: c.Operator}
	if v.Identity != want {
		return fmt.Errorf("the certificate belongs to %s, not to %s", v.Identity, want)
	}
	if !isKeyOf(key, v.Leaf.PublicKey) {
		return errors.New("the certificate does not match the private key")
	}
	cert := tls.Certificate{PrivateKey: key, Leaf: v.Leaf}
	for _, x := range chain {
		cert.Certificate = append(cert.Certificate, x.Raw)
	}
	c.use(cert)
	return nil
}

func (c *Context) use(cert tls.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cert = cert
}

func (c *Context) certificate() tls.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cert
}

func readCerts(d *pki.Dir, name string) ([]*x509.Certificate, error) {
	b, err := d.ReadFile(name)
	if err != nil {
		return nil, err
	}
	certs, err := pki.ParseCerts(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return certs, nil
}

// readFile reads one file of a directory that may not exist.
func readFile(dir, name string) ([]byte, error) {
	if _, err := os.Stat(dir); err != nil { // OpenDir would make it
		return nil, err
	}
	d, err := pki.OpenDir(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close() // only read from
	return d.ReadFile(name)
}

func writeFile(dir, name string, data []byte) error {
	d, err := pki.OpenDir(dir)
	if err != nil {
		return err
	}
	defer d.Close() // WriteFile has synced
	return d.WriteFile(name, data)
}
