package settings

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"dominion/internal/machine/label"
	"dominion/internal/provision"
	"dominion/internal/provision/boot"
	"dominion/internal/provision/nodescript"
)

// DefaultBootPort is the plain HTTP port for firmware.
const DefaultBootPort = "51237"

// ProvisionConfig is the key provision of overlord.yaml.
type ProvisionConfig struct {
	// Turn provisioning on.
	// Default: `false`. Example: `true`.
	Enabled bool `yaml:"enabled"`
	// Directory of node scripts, capsules and files. It must not be or contain the state directory.
	// Default: `STATE/perceus`. Example: `/srv/provision`.
	Statedir string `yaml:"statedir"`
	// Set of rules by which the overlord selects a node's scripts: `documented` or `perceus-1.9.3`.
	// Default: `documented`. Example: `perceus-1.9.3`.
	Rules string `yaml:"rules"`
	// What happens when a node script fails: `stop`, or `ignore` the failure and continue.
	// Default: `stop`; but `ignore` if `rules` is `perceus-1.9.3`. Example: `ignore`.
	OnFailure string `yaml:"on_failure"`
	// Absolute path of the shell for node scripts that begin with `#!/bin/sh`.
	// Default: none, the scripts run unchanged. Example: `/bin/bash`.
	Shell string `yaml:"shell"`
	// Boot states for which nodes may request scripts. The list must contain `init`.
	// Default: `[init, ready]`. Example: `[init, ready, burnin]`.
	States []string `yaml:"states"`
	// Keys of the labels that node scripts get, each as the variable `LABEL_key`. Whoever may set labels chooses
	// these values, so scripts must quote them.
	// Default: none. Example: `[ib, disk]`.
	Labels []string `yaml:"labels"`
	// These keys tell node scripts how and from where nodes fetch their files.
	VNFS VNFSConfig `yaml:"vnfs"`
	// Address on which the overlord serves /boot to booting nodes, in plain HTTP. The overlord writes the address in
	// use to the file `STATE/boot_address`.
	// Default: `:51237`. Example: `10.1.0.1:51237`.
	Listen string `yaml:"listen"`
	// Additional arguments for the kernel command line of nodes.
	// Default: none. Example: `console=ttyS0`.
	KernelArgs string `yaml:"kernel_args"`
	// Address for Perceus's protocol, which has no authentication or encryption: see
	// docs/security/security.md. The overlord writes the address in use to the file `STATE/legacy_address`.
	// Default: none. Example: `10.1.0.1:987`.
	LegacyListen string `yaml:"legacy_listen"`
	// Rules that approve a new node automatically when it first contacts the overlord. A node is approved if it matches
	// every key of one rule. The word `all` approves every node.
	// Default: none. Example: `all`.
	Approve ApproveRules `yaml:"approve"`
	// Pattern for the names of new nodes. The `#` characters stand for the digits of a number.
	// Default: `n####`. Example: `"node##"`.
	Names string `yaml:"names"`
	// Lowest number to use in the names of new nodes.
	// Default: `0`. Example: `1`.
	FirstNumber int `yaml:"first_number"`
}

// VNFSConfig is the key vnfs in provision.
type VNFSConfig struct {
	// Protocol by which nodes fetch files: http or nfs.
	// Default: `http`. Example: `nfs`.
	Method string `yaml:"method"`
	// Address of the file server.
	// Default: the overlord's address, as the node reached it. Example: `10.1.0.2`.
	Master string `yaml:"master"`
	// Prefix for the paths of files on the file server.
	// Default: none. Example: `/export`.
	Prefix string `yaml:"prefix"`
}

// ApproveRules approve nodes at first contact. In YAML the word all is a rule that covers every node.
type ApproveRules []ApproveRule

// ApproveRule covers the nodes whose MAC address and network both match.
type ApproveRule struct {
	// Glob that the node's MAC address must match.
	// Default: any. Example: `"52:54:00:*"`.
	MAC string `yaml:"mac"`
	// Network that the request must come from.
	// Default: any. Example: `10.1.0.0/16`.
	Network string `yaml:"network"`
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (a *ApproveRules) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		if n.Value != "all" {
			return fmt.Errorf("invalid value %q; expected \"all\" or a list of {mac, network}", n.Value)
		}
		*a = ApproveRules{{MAC: "*"}}
		return nil
	}
	return n.Decode((*[]ApproveRule)(a))
}

// applyDefaults fills in the defaults and validates c. state is the state directory.
func (c *ProvisionConfig) applyDefaults(state string) error {
	c.Statedir = cmp.Or(c.Statedir, filepath.Join(state, "perceus"))
	c.Listen = cmp.Or(c.Listen, ":"+DefaultBootPort)
	c.Names = cmp.Or(c.Names, "n####")
	c.VNFS.Method = cmp.Or(c.VNFS.Method, "http")
	if c.States == nil {
		c.States = []string{provision.StateInit, "ready"}
	}
	if err := cmp.Or(listenAddress("provision.legacy_listen", &c.LegacyListen, "", "987"), listenAddress("provision.listen", &c.Listen, "", DefaultBootPort)); err != nil {
		return err
	}
	if _, _, err := net.SplitHostPort(c.Listen); err != nil {
		return fmt.Errorf("provision.listen: %q is not a valid address; expected host:port", c.Listen)
	}
	if err := boot.CheckArgs(c.KernelArgs); err != nil {
		return fmt.Errorf("provision.kernel_args: %w", err)
	}
	if _, err := nodescript.ParseRules(c.Rules); err != nil {
		return fmt.Errorf("provision.rules: %w", err)
	}
	if _, err := nodescript.ParseOnFailure(c.OnFailure); err != nil {
		return fmt.Errorf("provision.on_failure: %w", err)
	}
	if c.Shell != "" && !filepath.IsAbs(c.Shell) {
		return fmt.Errorf("provision.shell: %q is not an absolute path", c.Shell)
	}
	if c.VNFS.Method != "http" && c.VNFS.Method != "nfs" {
		return fmt.Errorf("provision.vnfs.method: %q is not a valid method; use http or nfs", c.VNFS.Method)
	}
	for _, key := range c.Labels {
		if err := label.CheckKey(key); err != nil {
			return fmt.Errorf("provision.labels: %w", err)
		}
	}
	if err := c.checkStates(); err != nil {
		return err
	}
	if err := c.Pattern().Check(); err != nil {
		return fmt.Errorf("provision.names: %w", err)
	}
	if _, err := c.ApprovalRules(); err != nil {
		return err
	}
	if !c.Enabled {
		return nil
	}
	return CheckOutsideState(c.Statedir, state)
}

func (c *ProvisionConfig) checkStates() error {
	init := false
	for _, s := range c.States {
		if _, err := nodescript.ParseState(s); err != nil {
			return fmt.Errorf("provision.states: %w", err)
		}
		init = init || s == provision.StateInit
	}
	if !init {
		return errors.New("provision.states: the state init is required, because nodes are provisioned in it")
	}
	return nil
}

// Pattern returns the pattern for the names of new nodes.
func (c *ProvisionConfig) Pattern() provision.Pattern {
	return provision.Pattern{Text: c.Names, First: c.FirstNumber}
}

// ApprovalRules validates the approval rules and converts them for package provision.
func (c *ProvisionConfig) ApprovalRules() ([]provision.Rule, error) {
	out := make([]provision.Rule, len(c.Approve))
	for i, r := range c.Approve {
		if r == (ApproveRule{}) {
			return nil, fmt.Errorf("provision.approve: rule %d is empty; to approve every node, use approve: all", i+1)
		}
		if _, err := path.Match(strings.ToUpper(r.MAC), ""); err != nil {
			return nil, fmt.Errorf("provision.approve: rule %d: mac: %q is not a valid glob", i+1, r.MAC)
		}
		out[i].MAC = r.MAC
		if r.Network == "" {
			continue
		}
		p, err := netip.ParsePrefix(r.Network)
		if err != nil {
			return nil, fmt.Errorf("provision.approve: rule %d: network: %q is not a valid network; use CIDR "+
				"notation, such as 10.0.0.0/8", i+1, r.Network)
		}
		out[i].Network = p.Masked()
	}
	return out, nil
}

// CheckOutsideState refuses a provisioning directory that is or contains the state directory, even through
// symbolic links. Nodes could read the keys otherwise.
func CheckOutsideState(statedir, state string) error {
	files, err := realPath(statedir)
	if err != nil {
		return fmt.Errorf("provision.statedir: %w", err)
	}
	keys, err := realPath(state)
	if err != nil {
		return fmt.Errorf("state: %w", err)
	}
	rel, err := filepath.Rel(files, keys)
	if err == nil && rel != ".." && !strings.HasPrefix(rel, "../") {
		return fmt.Errorf("provision.statedir: %s is the state directory %s, or contains it: nodes would read the overlord's keys", statedir, state)
	}
	own, err := filepath.Rel(keys, files)
	if err != nil || own == ".." || strings.HasPrefix(own, "../") {
		return nil
	}
	if head, _, _ := strings.Cut(own, "/"); head == "ca" || head == "minion" {
		return fmt.Errorf("provision.statedir: %s contains the overlord's own files", statedir)
	}
	return nil
}

// realPath returns the absolute path without symbolic links. The path need not exist yet.
func realPath(p string) (string, error) {
	p, err := filepath.Abs(p)
	if err != nil {
		return "", err
	}
	real, err := filepath.EvalSymlinks(p)
	if !errors.Is(err, fs.ErrNotExist) {
		return real, err
	}
	if _, lerr := os.Lstat(p); lerr == nil {
		return "", fmt.Errorf("%s is a dangling symbolic link", p)
	}
	up, err := realPath(filepath.Dir(p))
	return filepath.Join(up, filepath.Base(p)), err
}
