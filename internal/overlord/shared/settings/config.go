// Package settings reads and checks overlord.yaml.
package settings

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dominion/internal/deploy/install"
	"dominion/internal/minion"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/store/pgurl"
	"dominion/internal/sys/sockets"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

// DefaultPort is the port for sessions and the API.
const DefaultPort = "51235"

// DefaultState is where an overlord keeps its state unless told otherwise.
const DefaultState = "/var/lib/dominion/overlord"

// DefaultConfig is the configuration file that is read when none is named.
const DefaultConfig = "/etc/dominion/overlord.yaml"

// Config is overlord.yaml. Every key may be left out. make generate copies the comments of the keys to
// docs/reference/configuration.md.
type Config struct {
	// State directory, with the keys, the database and the local socket. The overlord sets its mode to 0700.
	// Default: `/var/lib/dominion/overlord`. Example: `/srv/dominion`.
	State string `yaml:"state"`
	// DNS name in the overlord's certificate. The name is set at the first start; afterwards the overlord refuses to
	// start with a different one.
	// Default: the host name. Example: `dc1.example.org`.
	Name string `yaml:"name"`
	// URL of a PostgreSQL database, without a password. See docs/operate/standby.md.
	// Default: the SQLite file `STATE/store.db`. Example: `postgres://dominion@db1/dominion`.
	Store string `yaml:"store"`
	// Address on which the overlord listens for machines and operators. With port 0 the kernel chooses a port. The
	// overlord writes the address in use to the file `STATE/address`.
	// Default: `:51235`. Example: `192.0.2.1:51235`.
	Listen string `yaml:"listen"`
	// Host, or host and port, at which machines reach the overlord. It appears in the install line, the command that
	// adds a machine.
	// Default: the first of `names`, the address in `listen`, or the main IP address. Example: `dc1.example.org`.
	Address string `yaml:"address"`
	// Addresses or networks of load balancers that use the PROXY protocol. Connections from them begin with a PROXY
	// header. See docs/operate/networks.md.
	// Default: none. Example: `[192.0.2.10]`.
	ProxyProtocolFrom []string `yaml:"proxy_protocol_from"`
	// More DNS names and IP addresses for the overlord's certificate. A sub-overlord ignores them.
	// Default: none. Example: `[dominion.example.org, 192.0.2.1]`.
	Names []string `yaml:"names"`
	// Rules for enrolment without a token: the overlord signs the certificate of a machine that matches a rule. See
	// docs/security/access.md.
	// Default: none. Example: `[{names: "web*"}]`.
	Autosign []AutosignRule `yaml:"autosign"`
	// Access policy (RBAC): the file that says which operators may call which methods on which machines. If you set
	// this key, the file must exist. See docs/security/policy.md.
	// Default: `STATE/policy.yaml`, if it exists. Example: `/etc/dominion/policy.yaml`.
	Policy string `yaml:"policy"`
	// Single sign-on by OpenID Connect. See docs/security/sso.md.
	SSO SSOConfig `yaml:"sso"`
	// Loopback address on which the overlord serves /metrics for Prometheus. Clients need no certificate there.
	// Default: none. Example: `127.0.0.1:9235`.
	MetricsListen string `yaml:"metrics_listen"`
	// Lowest level that is logged: debug, info, warn or error.
	// Default: `info`. Example: `debug`.
	LogLevel string `yaml:"log_level"`
	// Format of the log: text (key=value) or json. The configuration file of a new installation sets this key to text.
	// Default: text on a terminal, else json. Example: `text`.
	LogFormat config.LogFormat `yaml:"log_format"`
	// How long the overlord waits for running calls after it gets SIGTERM. Jobs that are still open resume at its next
	// start.
	// Default: `30s`. Example: `10s`.
	Grace Duration `yaml:"grace"`
	// Maximum number of open jobs; the overlord refuses further orders as busy. A single operator, or the parent
	// overlord, may use at most half of this number.
	// Default: `1000`. Example: `2000`.
	MaxJobs int `yaml:"max_jobs"`

	// If an order changes more than this number of machines, the operator must confirm it.
	// Default: `100`. Example: `20`.
	Guard int `yaml:"guard"`
	// Lets Func's programs reach the machines below sub-overlords without their own `--delegate`. All other commands
	// always do. Only `true` is accepted. See docs/migrate/from-func.md.
	// Default: none. Example: `true`.
	Delegate bool `yaml:"delegate"`
	// Has no effect, because a tree of overlords always behaves as one fleet. Only `true` is accepted.
	// Default: none. Example: `true`.
	OneFleet bool `yaml:"one_fleet"`
	// Has no effect, because views always include the machines below sub-overlords. Only `true` is accepted.
	// Default: none. Example: `true`.
	DelegateViews bool `yaml:"delegate_views"`
	// Has no effect, because orders always reach new machines. Only `true` is accepted.
	// Default: none. Example: `true`.
	LiveMap bool `yaml:"live_map"`
	// Has no effect, because a likely mistake is always refused. Only `true` is accepted.
	// Default: none. Example: `true`.
	StrictOrders bool `yaml:"strict_orders"`

	// External groups: your own programs list the members of groups that are named `@SOURCE/GROUP`. See
	// docs/daily/targets.md.
	Groups GroupsConfig `yaml:"groups"`
	// Hooks are your own programs, which the overlord runs for enrolments, revocations and events. Some of these keys
	// also apply to alert destinations. See docs/operate/monitoring.md.
	Hooks HooksConfig `yaml:"hooks"`
	// When the overlord reports a machine as offline. See docs/operate/monitoring.md.
	Presence PresenceConfig `yaml:"presence"`
	// Limits of terminals and tunnels. See docs/daily/shell.md.
	Streams StreamsConfig `yaml:"streams"`

	// Address of the parent overlord; if the parent has several hosts, separate them by commas. Setting this key makes
	// this overlord a sub-overlord. It needs `pin` and a fresh state directory.
	// Default: none. Example: `top.example.org`.
	Parent string `yaml:"parent"`
	// HTTP proxy for the connections to `parent`. It works like `proxy` in minion.yaml.
	// Default: none. Example: `http://proxy.example.org:3128`.
	ParentProxy string `yaml:"parent_proxy"`
	// File with `USER:PASSWORD` for `parent_proxy`. It works like `proxy_login_file` in minion.yaml.
	// Default: none. Example: `/etc/dominion/proxy.login`.
	ParentProxyLoginFile string `yaml:"parent_proxy_login_file"`
	// Makes this host a standby host, for failover: the address of an existing host of the same overlord, which this
	// host joins at its first start. It needs `store`, `pin` and a token, and cannot be combined with `parent`. See
	// docs/operate/standby.md.
	// Default: none. Example: `dc1a.example.org`.
	Join string `yaml:"join"`
	// Fingerprint of the fleet's root key, as `dominion pin` prints it. Set it only together with `parent` or `join`.
	// Default: none. Example: `sha256:…`.
	Pin string `yaml:"pin"`
	// File with an enrolment token of the role overlord. The overlord reads it only until it has a certificate. Set it
	// only together with `parent` or `join`.
	// Default: none. Example: `/etc/dominion/overlord.token`.
	TokenFile string `yaml:"token_file"`

	// Only for a sub-overlord: the confd server of its built-in agent. The keys work as in minion.yaml.
	Confd minion.Confd `yaml:"confd"`
	// Only for a sub-overlord: the terminal recordings of its built-in agent. The keys work as in minion.yaml.
	Terminal minion.Terminal `yaml:"terminal"`
	// Only for a sub-overlord: how its built-in agent runs Nagios plugins. The keys work as in minion.yaml.
	Checks minion.Checks `yaml:"checks"`
	// How long the database keeps jobs and audit records. See docs/operate/backup.md.
	Retention RetentionConfig `yaml:"retention"`
	// The archives of `dominion backup --daily`. See docs/operate/backup.md.
	Backup BackupConfig `yaml:"backup"`
	// The cache of copied files in `STATE/blobs`. See docs/daily/files.md.
	Blobs BlobConfig `yaml:"blobs"`
	// Only for a sub-overlord: the directory of your own modules for its built-in agent, as in minion.yaml.
	// Default: `/etc/dominion/modules.d`. Example: `/opt/modules`.
	ModulesDir string `yaml:"modules_dir"`
	// Only for a sub-overlord: let orders install and remove modules of its built-in agent, as in minion.yaml.
	// Default: `false`. Example: `true`.
	ModulesPush bool `yaml:"modules_push"`
	// Only for a sub-overlord: the memory limit for your own modules in its built-in agent, as in minion.yaml.
	// Default: `512`. Example: `1G`.
	ModulesMemory int `yaml:"modules_memory_mb" unit:"MiB"`
	// Only for a sub-overlord: whether its built-in agent reports an inventory, as in minion.yaml.
	// Default: `on`. Example: `off`.
	Inventory *bool `yaml:"inventory"`
	// Network boot of bare machines. See docs/provision/provisioning.md.
	Provision ProvisionConfig `yaml:"provision"`

	// Token is a join token that does not come from a file. It overrides TokenFile.
	Token string `yaml:"-"`
	// File is the path that the configuration was read from, or empty.
	File string `yaml:"-"`
	// Root goes before the default directories. Tests set it, so that they use none of the host's.
	Root string `yaml:"-"`
	// InContainer reports whether the process runs in the overlord's container image.
	InContainer bool `yaml:"-"`
	// Version of the program, shown to clients. Empty: "devel".
	Version string `yaml:"-"`
	// Reload, if not nil, makes Run reload the policy and call Reread on each signal.
	Reload <-chan os.Signal `yaml:"-"`
	// Reread returns the current configuration, for its autosign rules, approval rules and log level. Nil:
	// there is no file.
	Reread func() (Config, error) `yaml:"-"`
	// Load is Reread for another file. It is nil if File is empty.
	Load func(path string) (Config, error) `yaml:"-"`
	// Level, when not nil, is set to the log level of the configuration.
	Level *slog.LevelVar `yaml:"-"`
	// Ready, when not nil, is called once the API answers, with its address.
	Ready func(address string) `yaml:"-"`
	// Network has the port and the socket. Run takes it from its context.
	Network sockets.Network `yaml:"-"`

	hostNamed bool            // Name was left out and defaults to the host's name
	misread   error           // Only WithDefaults refuses config.File.Misread, so that an archive opens.
	written   map[string]bool // written has the top-level keys to which the file gives a value, or that are inherited.
}

// BlobConfig is the key blobs of overlord.yaml.
type BlobConfig struct {
	// Maximum size of the cache. When it is full, the least recently used files are deleted first.
	// Default: `20G`. Example: `100G`.
	Max Bytes `yaml:"max"`
	// Disk space that the cache leaves free. If this is not set, it may take 512M out of the tenth, and 16M on any disk.
	// Default: a tenth of the disk, and at least 1G. Example: `5G`.
	KeepFree Bytes `yaml:"keep_free"`
}

// AutosignRule signs the requests of minions whose name and address match.
type AutosignRule struct {
	// Machine names that the rule admits: globs and ranges, separated by commas.
	// Required. Example: `"web*,db[1-4]"`.
	Names string `yaml:"names"`
	// Networks that the enrolment request must come from.
	// Default: any. Example: `[10.0.0.0/8]`.
	Networks []string `yaml:"networks"`
}

// GroupsConfig is the key groups of overlord.yaml.
type GroupsConfig struct {
	// Absolute path of the directory with the programs that list groups.
	// Default: `/etc/dominion/groups.d`. Example: `/opt/groups`.
	Dir string `yaml:"dir"`
	// How long the overlord caches a program's answer, unless the answer specifies its own lifetime.
	// Default: `1m`. Example: `10m`.
	Life Duration `yaml:"life"`
	// Timeout for one run of such a program.
	// Default: `10s`. Example: `30s`.
	Timeout Duration `yaml:"timeout"`
}

func (c GroupsConfig) check() error {
	if c.Dir != "" && !filepath.IsAbs(c.Dir) {
		return fmt.Errorf("groups: dir: %q is not an absolute path", c.Dir)
	}
	return nil
}

// Duration is a time.Duration written as "30s" or "5m".
type Duration = config.Duration

// Bytes is a number of bytes, written as "500M" or "20G".
type Bytes = config.Bytes

// LoadConfig reads a configuration file; see package config for its errors. It does not validate the
// result, because flags may still change it. Check and overlord.Run validate it.
func LoadConfig(path string) (Config, error) {
	f, err := config.Load[Config](path)
	if err != nil {
		return Config{}, err
	}

	c := f.Value
	c.misread = f.Misread
	c.written, err = findWrittenKeys(f.Root)
	return c, err
}

// Check validates the configuration. The error names the key at fault.
func (c Config) Check() error {
	_, err := c.WithDefaults()
	return err
}

// WithDefaults validates the configuration and returns it with the defaults filled in.
func (c Config) WithDefaults() (Config, error) {
	c.State = cmp.Or(c.State, c.Root+DefaultState)
	c.Listen = cmp.Or(c.Listen, ":"+DefaultPort)
	c.LogLevel = cmp.Or(c.LogLevel, "info")
	c.Grace = cmp.Or(c.Grace, Duration(30*time.Second))
	c.MaxJobs = cmp.Or(c.MaxJobs, 1000)
	c.Version = cmp.Or(c.Version, "devel")
	c.Guard = cmp.Or(c.Guard, defaultGuard)
	if err := cmp.Or(c.misread, c.refuseFalseSwitches()); err != nil {
		return c, err
	}
	if err := c.SSO.check(c.Parent != ""); err != nil {
		return c, fmt.Errorf("sso: %w", err)
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.LogLevel)); err != nil {
		return c, fmt.Errorf("log_level: %q is not a valid level; use debug, info, warn or error", c.LogLevel)
	}
	if c.Level != nil {
		c.Level.Set(level)
	}
	if c.MaxJobs < 0 {
		return c, fmt.Errorf("max_jobs: %d is too small (the minimum is 1)", c.MaxJobs)
	}
	if c.Blobs.Max < 0 {
		return c, fmt.Errorf("blobs.max: %d is too small (the minimum is 0)", c.Blobs.Max)
	}
	if c.Guard < 0 {
		return c, fmt.Errorf("guard: %d is too small (the minimum is 1)", c.Guard)
	}
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("name: cannot get the host name: %w", err)
		}
		c.Name, c.hostNamed = host, true
	}
	name, err := input.Name(c.Name)
	if err != nil {
		return c, fmt.Errorf("name: %w", err)
	}
	c.Name = name
	c.Pin = input.Lower(c.Pin)
	if err := cmp.Or(listenAddress("listen", &c.Listen, "", DefaultPort), listenAddress("metrics_listen", &c.MetricsListen, "127.0.0.1", "")); err != nil {
		return c, err
	}
	if host, _, _ := net.SplitHostPort(c.MetricsListen); c.MetricsListen != "" && !loopback(host) {
		return c, fmt.Errorf("metrics_listen: %q is not a loopback address; from elsewhere, operators can read /metrics on the API", c.MetricsListen)
	}
	c.Names = slices.Clone(c.Names)
	for i, n := range c.Names {
		if _, err := netip.ParseAddr(n); err == nil {
			continue
		}
		if c.Names[i], err = input.Name(n); err != nil {
			return c, fmt.Errorf("names: %q is neither an address nor a DNS name", n)
		}
	}
	if c.Store != "" {
		if err := pgurl.CheckURL(c.Store); err != nil {
			return c, fmt.Errorf("store: %w", err)
		}
	}
	if c.Backup, err = c.Backup.WithDefaults(); err != nil {
		return c, err
	}
	if err := c.Retention.check(); err != nil {
		return c, err
	}
	if err := cmp.Or(c.Streams.applyDefaults(), c.Terminal.Check(), c.Checks.Check()); err != nil {
		return c, err
	}
	if err := cmp.Or(c.checkParent(), c.checkNetwork()); err != nil {
		return c, err
	}
	if err := c.Provision.applyDefaults(c.State); err != nil {
		return c, err
	}
	return c, errors.Join(c.Groups.check(), c.Hooks.check(), c.checkAddress(), c.checkAutosign())
}

// listenAddress completes the address of a key, unless it is empty. host is the default for a port alone.
func listenAddress(key string, addr *string, host, port string) error {
	if *addr == "" {
		return nil
	}
	if _, notPort := input.Whole(*addr); notPort == nil {
		*addr = host + ":" + strings.TrimSpace(*addr)
	}
	var err error
	if *addr, err = input.Listen(*addr, port); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// checkParent validates parent, join and their related keys, and adds the default port to addresses.
func (c *Config) checkParent() error {
	if _, err := c.Confd.Address(); err != nil {
		return err
	}
	key, to := "parent", &c.Parent
	switch {
	case c.Parent != "" && c.Join != "":
		return fmt.Errorf("parent, join: specify only one of them; a sub-overlord cannot have standby hosts")
	case c.Join != "" && c.Store == "":
		return fmt.Errorf("join: the hosts must share one store; set store to the URL of the PostgreSQL database")
	case c.Join != "":
		key, to = "join", &c.Join
	case c.Parent == "":
		if c.Pin != "" || c.TokenFile != "" {
			return fmt.Errorf("pin, token_file: these settings require parent or join; set that address too")
		}
		return nil
	}
	hosts := []string{*to}
	if key == "parent" {
		hosts = strings.Split(*to, ",")
	}
	for i, addr := range hosts {
		var err error
		if hosts[i], err = input.Dial(addr, DefaultPort); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	*to = strings.Join(hosts, ",")
	if c.Pin == "" {
		return fmt.Errorf("pin: the fleet's pin is required when %s is set; on the other overlord, run: dominion pin",
			key)
	}
	if err := pki.CheckPin(c.Pin); err != nil {
		return fmt.Errorf("pin: %w", err)
	}
	return nil
}

func (c Config) checkAddress() error {
	if _, err := install.ParseAddress(c.Address, DefaultPort); c.Address != "" && err != nil {
		return fmt.Errorf("address: %w", err)
	}
	return nil
}

func (c Config) checkAutosign() error {
	for i, r := range c.Autosign {
		if r.Names == "" {
			return fmt.Errorf("autosign rule %d: names is missing", i+1)
		}
		for _, n := range r.Networks {
			if _, err := netip.ParsePrefix(n); err != nil {
				return fmt.Errorf("autosign rule %d: networks: %q is not a valid network; use CIDR notation, such "+
					"as 10.0.0.0/8", i+1, n)
			}
		}
	}
	return nil
}

func loopback(host string) bool {
	if host == "localhost" {
		return true
	}
	a, err := netip.ParseAddr(host)
	return err == nil && a.IsLoopback()
}

// KeepName enforces first, the name of the first start, unless it is empty. Minions trust no other name,
// and the audit log is signed with it.
func (c *Config) KeepName(first string) error {
	if first != "" && first != c.Name && !c.hostNamed {
		return fmt.Errorf("name: this overlord has been named %q since its first start, and its machines accept no "+
			"other name; it cannot be renamed to %q", first, c.Name)
	}
	c.Name = cmp.Or(first, c.Name)
	return nil
}

// AutosignRules converts rules for package enrol. WithDefaults must have validated them.
func AutosignRules(rules []AutosignRule) []enrol.Rule {
	out := make([]enrol.Rule, len(rules))
	for i, r := range rules {
		out[i].Name = r.Names
		for _, n := range r.Networks {
			out[i].Networks = append(out[i].Networks, netip.MustParsePrefix(n))
		}
	}
	return out
}

// JoinToken returns the token for the first start, or "" if there is none.
func (c Config) JoinToken() (string, error) {
	if c.Token != "" || c.TokenFile == "" {
		return c.Token, nil
	}
	return input.TokenFile(c.TokenFile)
}

// PresenceConfig is the key presence of overlord.yaml.
type PresenceConfig struct {
	// How long a machine must be offline before the overlord raises the event `away`.
	// Default: `5m`. Example: `15m`.
	After Duration `yaml:"after"`
}

// AwayAfter returns After, or its default.
func (c PresenceConfig) AwayAfter() time.Duration {
	return cmp.Or(time.Duration(c.After), 5*time.Minute)
}

// StoreAddress returns the path of the SQLite file, or the URL of PostgreSQL.
func (c Config) StoreAddress() string {
	return cmp.Or(c.Store, filepath.Join(c.State, statedir.Store))
}
