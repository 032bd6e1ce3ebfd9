package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/pflag"

	"dominion/internal/wire/dial"
)

const (
	// ProxyVariable gives login and setup a proxy's URL. Unlike an argument, it may have a password.
	ProxyVariable = "DOMINION_PROXY"
	// ProxyLoginFile is where setup keeps the login of a machine's proxy.
	ProxyLoginFile = "/etc/dominion/proxy.login"
)

// ProxyFlags name an HTTP proxy on the way to the overlord.
type ProxyFlags struct{ URL, LoginFile string }

// Register adds the flags. use completes the sentence about the proxy's URL.
func (f *ProxyFlags) Register(fl *pflag.FlagSet, use string) {
	fl.StringVar(&f.URL, "proxy", "", "`URL` of the HTTP proxy "+use)
	fl.StringVar(&f.LoginFile, "proxy-login-file", "", "`FILE` with USER:PASSWORD for the proxy")
}

// Check refuses a URL that is malformed or has a login.
func (f ProxyFlags) Check() error {
	if f.URL == "" {
		return nil
	}
	p, err := dial.ParseProxy(f.URL)
	if err != nil {
		return Usagef("--proxy: %v", err)
	}
	if login, _ := p.Login(); login != "" { // It reads no file.
		return Usagef("--proxy: %v; put USER:PASSWORD into a file, and use --proxy-login-file", dial.ErrLoginInURL)
	}
	return nil
}

// Read returns the proxy with its login, or the zero Proxy. fallback is the value of proxyVariable, or empty.
func (f ProxyFlags) Read(fallback string) (dial.Proxy, error) {
	if err := f.Check(); err != nil {
		return dial.Proxy{}, err
	}
	url := cmp.Or(f.URL, fallback)
	if url == "" && f.LoginFile != "" {
		return dial.Proxy{}, Usagef("--proxy-login-file requires a proxy URL; specify it with --proxy")
	} else if url == "" {
		return dial.Proxy{}, nil
	}
	p, err := dial.ParseProxy(url)
	if err != nil {
		return dial.Proxy{}, Usagef("%s: %v", ProxyVariable, err)
	}
	if f.LoginFile == "" {
		return p, nil
	}
	login, err := dial.Proxy{LoginFile: f.LoginFile}.Login() // It may be a pipe, so it is read once.
	if err != nil {
		return dial.Proxy{}, Usagef("--proxy-login-file: %v", err)
	}
	return p.WithLogin(login), nil
}

// SecretURL returns the proxy's URL with its login for an install script, or "". It ignores proxyVariable, which
// is the operator's own way out.
func (f ProxyFlags) SecretURL() (string, error) {
	p, err := f.Read("")
	if err != nil {
		return "", err
	}
	return p.SecretURL()
}

// CheckLoginFile reads the file that a key names, if any. A daemon starts without it, but cannot connect.
func CheckLoginFile(key, path string) error {
	if _, err := (dial.Proxy{LoginFile: path}).Login(); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}
