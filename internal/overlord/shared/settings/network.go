package settings

import (
	"errors"
	"fmt"
	"net/netip"

	"dominion/internal/wire/dial"
)

// Balancers returns the networks of proxy_protocol_from. WithDefaults must have validated them.
func (c Config) Balancers() []netip.Prefix {
	networks, _ := parseBalancers(c.ProxyProtocolFrom)
	return networks
}

// ParentDialer returns the way to the parent. WithDefaults must have validated it.
func (c Config) ParentDialer() dial.Dialer {
	p, _ := dial.NewProxy("parent_proxy", c.ParentProxy, c.ParentProxyLoginFile)
	return dial.Dialer{Proxy: p}
}

func (c Config) checkNetwork() error {
	if c.ParentProxy != "" && c.Parent == "" {
		return errors.New("parent_proxy: this setting requires parent; set that address too")
	}
	if _, err := dial.NewProxy("parent_proxy", c.ParentProxy, c.ParentProxyLoginFile); err != nil {
		return err
	}
	_, err := parseBalancers(c.ProxyProtocolFrom)
	return err
}

func parseBalancers(texts []string) (networks []netip.Prefix, err error) {
	for _, text := range texts {
		network, err := netip.ParsePrefix(text)
		if a, notIP := netip.ParseAddr(text); notIP == nil {
			network, err = a.Unmap().Prefix(a.Unmap().BitLen())
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("proxy_protocol_from: %q is not an IP address or a network like 10.0.0.0/28", text)
		case network.Bits() == 0:
			return nil, fmt.Errorf("proxy_protocol_from: %q would let any client claim any address; list only your "+
				"load balancers", text)
		}
		networks = append(networks, network)
	}
	return networks, nil
}
