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

	"dominion/internal/config"
	"dominion/internal/enrol"
	"dominion/internal/input"
	"dominion/internal/install"
	"dominion/internal/minion"
	"dominion/internal/overlord/statedir"
	"dominion/internal/pki"
	"dominion/internal/store"
)

// DefaultPort is the port for sessions and the API.
const DefaultPort = "51235"

// DefaultState is where an overlord keeps its state unless told otherwise.
const DefaultState = "/var/lib/dominion/overlord"

// DefaultConfig is the configuration file that is read when none is named.
const DefaultConfig = "/etc/dominion/overlord.yaml"

// Config is overlord.yaml. Every key may be left out.
type Config struct {
	// Directory of keys, store and socket; made with mode 0700. Default /var/lib/dominion/overlord.
	State string `yaml:"state"`
	// DNS name in the overlord's certificate. Default: this host's name. The first start fixes it:
	// afterwards it may be left out, and a different one is refused.
	Name string `yaml:"name"`
	// Database for jobs, results, certificates and the audit log, postgres://USER@HOST/DATABASE. Of
	// several comma-separated HOST:PORT, the one that accepts writes is used. The password comes from the
	// file that PGPASSFILE names, or ~/.pgpass, as with PostgreSQL's own programs. Default:
	// STATE/store.db, which needs no server.
	Store string `yaml:"store"`
	// Address of sessions and the API, host:port. Default ":51235". With port 0 the kernel chooses; see
	// STATE/address.
	Listen string `yaml:"listen"`
	// HOST or HOST:PORT by which machines reach this host, for the install line. Default: the first of names, or the
	// address of listen, or that of the interface with the default route.
	Address string `yaml:"address"`
	// More DNS names and IP addresses of this overlord, for its certificate. Default: none.
	Names []string `yaml:"names"`
	// Rules that sign minions' requests at once. Default: none.
	Autosign []AutosignRule `yaml:"autosign"`
	// Policy file; default STATE/policy.yaml. Without the file every enrolled operator may do everything.
	Policy string `yaml:"policy"`
	// Loopback address of /metrics without a certificate; default: none, /metrics is on the API with an operator's certificate.
	MetricsListen string `yaml:"metrics_listen"`
	// Lowest level that is logged: debug, info, warn or error. Default info.
	LogLevel string `yaml:"log_level"`
	// Format of the log: text or json. Default: text on a terminal, otherwise json.
	LogFormat config.LogFormat `yaml:"log_format"`
	// How long calls may go on after SIGTERM, a duration. Default 30s.
	Grace Duration `yaml:"grace"`
	// Most jobs that run at once; further orders are refused as busy. Default 1000.
	MaxJobs int `yaml:"max_jobs"`

	// The operator must confirm the number of machines for a change on more than this many, and for every
	// destructive method. Default 100.
	Guard int `yaml:"guard"`
	// Send orders by the map to machines below sub-overlords too, unless the command has --delegate=false.
	// Default false.
	Delegate bool `yaml:"delegate"`

	// Programs that list the members of groups, which targets name as @SOURCE/GROUP.
	Groups GroupsConfig `yaml:"groups"`
	// Programs that run before and after a machine is admitted or removed.
	Hooks HooksConfig `yaml:"hooks"`
	// When an absent machine raises an event.
	Presence PresenceConfig `yaml:"presence"`

	// Address of the overlord above this one, host:port (default port 51235), comma-separated if it has
	// several hosts. The state directory must be fresh or already a sub-overlord's. A sub-overlord never
	// has the root's key. Default: none.
	Parent string `yaml:"parent"`
	// Another host of this overlord, host:port. At its first start this host fetches the name and all keys
	// but the root's from there, and stands by until the store is free. It needs store, pin, and a token
	// made there with `dominion token create --role overlord --name NAME`, where NAME is this overlord's.
	// Default: this host is the first.
	Join string `yaml:"join"`
	// Digest of the fleet's root key, "sha256:…", as `dominion pin` prints it at the parent. Required with parent and join.
	Pin string `yaml:"pin"`
	// File with a token from `dominion token create --role overlord`. It is read only while there is no
	// certificate. Default: wait until an operator signs the request.
	TokenFile string `yaml:"token_file"`

	// How the agent inside a sub-overlord answers confd queries while it is a candidate of its parent.
	Confd minion.Confd `yaml:"confd"`
	// How long jobs, their results and the content of the audit log are kept.
	Retention RetentionConfig `yaml:"retention"`
	// Files that are passed on to machines and sub-overlords, in STATE/blobs.
	Blobs BlobConfig `yaml:"blobs"`
	// Site modules of the agent inside a sub-overlord, as in minion.yaml: their directory (default
	// /etc/dominion/modules.d), whether orders may change them (default false), and MiB of memory per
	// process (default 512).
	ModulesDir    string `yaml:"modules_dir"`
	ModulesPush   bool   `yaml:"modules_push"`                 // see modules_dir
	ModulesMemory int    `yaml:"modules_memory_mb" unit:"MiB"` // see modules_dir
	// Provisioning of bare-metal machines.
	Provision ProvisionConfig `yaml:"provision"`

	// Token is a join token that does not come from a file. It overrides TokenFile.
	Token string `yaml:"-"`
	// Version of the program, shown to clients. Empty: "devel".
	Version string `yaml:"-"`
	// Reload, if not nil, makes Run reload the policy and call Reread on each signal.
	Reload <-chan os.Signal `yaml:"-"`
	// Reread returns the current configuration, for its autosign rules, approval rules and log level. Nil:
	// there is no file.
	Reread func() (Config, error) `yaml:"-"`
	// Level, when not nil, is set to the log level of the configuration.
	Level *slog.LevelVar `yaml:"-"`
	// Ready, when not nil, is called once the API answers, with its address.
	Ready func(address string) `yaml:"-"`

	hostNamed bool // Name was left out and defaults to the host's name
}

// BlobConfig is the key blobs of overlord.yaml.
type BlobConfig struct {
	// Size limit, such as 500M or 20G; the least recently used files are removed first. Default 20G.
	Max Bytes `yaml:"max"`
	// Disk space that files leave free for the store. Default: a tenth of the disk, and at least 1G.
	KeepFree Bytes `yaml:"keep_free"`
}

// AutosignRule signs the requests of minions whose name and address match.
type AutosignRule struct {
	// Names as in a target: globs and ranges, comma-separated. Required.
	Names string `yaml:"names"`
	// Networks (CIDR) the request must come from; default: any.
	Networks []string `yaml:"networks"`
}

// GroupsConfig is the key groups of overlord.yaml.
type GroupsConfig struct {
	// Directory of the programs; the file name is the name of the source. They run as this overlord's user
	// and must not be writable by others. Default /etc/dominion/groups.d; it need not exist.
	Dir string `yaml:"dir"`
	// How long an answer is cached unless it gives its own lifetime, a duration. Default 1m.
	Life Duration `yaml:"life"`
	// How long a program may take, a duration. Default 10s.
	Timeout Duration `yaml:"timeout"`
}

func (c GroupsConfig) check() error {
	if c.Dir != "" && !filepath.IsAbs(c.Dir) {
		return fmt.Errorf("groups: dir: %q is not an absolute path", c.Dir)
	}
	return nil
}

// HooksConfig is the key hooks of overlord.yaml.
type HooksConfig struct {
	// Directory with a subdirectory for each hook point, such as sign/pre. The programs run as this
	// overlord's user and must not be writable by others. Default /etc/dominion/hooks.d, which need not
	// exist. If a directory that is set here is missing, every check fails.
	Dir string `yaml:"dir"`
	// How long all programs of a point may take together, a duration. Default 10s.
	Timeout Duration `yaml:"timeout"`
}

func (c HooksConfig) check() error {
	if c.Dir != "" && !filepath.IsAbs(c.Dir) {
		return fmt.Errorf("hooks: dir: %q is not an absolute path", c.Dir)
	}
	return nil
}

// Duration is a time.Duration written as "30s" or "5m".
type Duration = config.Duration

// Bytes is a number of bytes, written as "500M" or "20G".
type Bytes = config.Bytes

// LoadConfig reads a configuration file; see package config for its errors. It does not validate the
// result, because flags may still change it. Check and overlord.Run validate it.
func LoadConfig(path string) (Config, error) { return config.Load[Config](path) }

// Check validates the configuration. The error names the key at fault.
func (c Config) Check() error {
	_, err := c.WithDefaults()
	return err
}

// WithDefaults validates the configuration and returns it with the defaults filled in.
func (c Config) WithDefaults() (Config, error) {
	c.State = cmp.Or(c.State, DefaultState)
	c.Listen = cmp.Or(c.Listen, ":"+DefaultPort)
	c.LogLevel = cmp.Or(c.LogLevel, "info")
	c.Grace = cmp.Or(c.Grace, Duration(30*time.Second))
	c.MaxJobs = cmp.Or(c.MaxJobs, 1000)
	c.Guard = cmp.Or(c.Guard, 100)
	c.Version = cmp.Or(c.Version, "devel")
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.LogLevel)); err != nil {
		return c, fmt.Errorf("log_level: %q is not debug, info, warn or error", c.LogLevel)
	}
	if c.Level != nil {
		c.Level.Set(level)
	}
	if c.MaxJobs < 0 {
		return c, fmt.Errorf("max_jobs: %d is less than 1", c.MaxJobs)
	}
	if c.Blobs.Max < 0 {
		return c, fmt.Errorf("blobs.max: %d is less than 0", c.Blobs.Max)
	}
	if c.Guard < 0 {
		return c, fmt.Errorf("guard: %d is less than 1", c.Guard)
	}
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("name: ask the host for its name: %w", err)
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
		return c, fmt.Errorf("metrics_listen: %q is not a loopback address; elsewhere /metrics is on the API, for operators", c.MetricsListen)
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
		if err := store.CheckURL(c.Store); err != nil {
			return c, fmt.Errorf("store: %w", err)
		}
	}
	if err := c.Retention.check(); err != nil {
		return c, err
	}
	if err := c.checkParent(); err != nil {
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
		return fmt.Errorf("parent, join: an overlord with a parent has no other hosts")
	case c.Join != "" && c.Store == "":
		return fmt.Errorf("join: several hosts need one store; give store: the URL of its PostgreSQL database")
	case c.Join != "":
		key, to = "join", &c.Join
	case c.Parent == "":
		if c.Pin != "" || c.TokenFile != "" {
			return fmt.Errorf("pin, token_file: they are for an overlord with a parent, or one that joins another; give its address too")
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
		return fmt.Errorf("pin: with %s the pin of the fleet's root is needed; dominion pin prints it there", key)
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
				return fmt.Errorf("autosign rule %d: networks: %q is not a network such as 10.0.0.0/8", i+1, n)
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
		return fmt.Errorf("name: this overlord is %q since its first start and its minions believe no other; it cannot become %q", first, c.Name)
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
	// How long a machine must be without a session before it raises an event, a duration. Default 5m.
	After Duration `yaml:"after"`
}

// StoreAddress returns the path of the SQLite file, or the URL of PostgreSQL.
func (c Config) StoreAddress() string {
	return cmp.Or(c.Store, filepath.Join(c.State, statedir.Store))
}
