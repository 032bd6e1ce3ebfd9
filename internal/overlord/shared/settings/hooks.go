package settings

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"time"

	"dominion/internal/machine/notify"
)

// HooksConfig is the key hooks of overlord.yaml.
type HooksConfig struct {
	// Absolute path of the directory with the hooks. If you set this key and the directory is missing, every check that
	// hooks would make fails.
	// Default: `/etc/dominion/hooks.d`, if it exists. Example: `/opt/hooks`.
	Dir string `yaml:"dir"`
	// Timeout for all programs that run at one hook point, taken together. It is also the timeout for one attempt to
	// send an alert.
	// Default: `10s`, and `30s` for an alert. Example: `30s`.
	Timeout Duration `yaml:"timeout"`
	// Proxy for alerts that are sent by HTTP.
	// Default: none. Example: `proxy.example.org:3128`.
	Proxy string `yaml:"proxy"`
	// Loopback and link-local networks to which alert destinations may connect. Without this key, only a destination
	// that root added on the overlord's host may connect to such addresses.
	// Default: none. Example: `[127.0.0.1/32]`.
	AllowNetworks []string `yaml:"allow_networks"`
}

func (c HooksConfig) check() error {
	if c.Dir != "" && !filepath.IsAbs(c.Dir) {
		return fmt.Errorf("hooks: dir: %q is not an absolute path", c.Dir)
	}
	_, err := c.Site()
	return err
}

// Site returns the settings for sending alerts.
func (c HooksConfig) Site() (s notify.Site, err error) {
	s.Timeout = time.Duration(c.Timeout)
	if c.Proxy != "" {
		if s.Proxy, err = notify.ParseProxy(c.Proxy); err != nil {
			return s, fmt.Errorf("hooks: proxy: %w", err)
		}
		if s.Proxy.User != nil {
			return s, errors.New("hooks: proxy: a login is not allowed here, because other users can read this " +
				"file; set such a proxy for each destination instead: dominion alert add --proxy @FILE")
		}
	}
	for _, text := range c.AllowNetworks {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			return s, fmt.Errorf("hooks: allow_networks: %q is not a valid network; use CIDR notation, such as "+
				"127.0.0.1/32", text)
		}
		s.Allowed = append(s.Allowed, network)
	}
	return s, nil
}
