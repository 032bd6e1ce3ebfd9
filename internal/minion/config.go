package minion

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"dominion/confd"
	"dominion/internal/machine/inventory"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/candidate"
	"dominion/internal/minion/identity"
	"dominion/internal/minion/rules"
	"dominion/internal/modules/check"
	"dominion/internal/modules/facts"
	"dominion/internal/modules/site"
	"dominion/internal/text/config"
	"dominion/internal/text/input"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/dial"
)

// DefaultState is the agent's default state directory.
const DefaultState = "/var/lib/dominion/minion"

// DefaultConfig is the agent's default configuration file.
const DefaultConfig = "/etc/dominion/minion.yaml"

// Config holds the keys of minion.yaml, which configures the agent of one machine. Every key has a
// default: an overlord and a pin are enough. make generate copies the comments of the keys to
// docs/reference/configuration.md.
type Config struct {
	// Name of this machine. A name that was set with `dominion machines rename` takes precedence over this key.
	// Default: the kernel's host name, which often lacks the domain. Example: `web1.example.org`.
	Name string `yaml:"name"`
	// State directory, with the machine's key, certificates, journal and log. The agent sets its mode to 0700.
	// Default: `/var/lib/dominion/minion`. Example: `/srv/minion`.
	State string `yaml:"state"`
	// Addresses of overlords, with port 51235 unless given. The agent connects to each of them. The list may be empty
	// only if the machine is already enrolled and `listen` is set. Addresses that the agent gets from `dominion move`
	// take precedence over this list, until you change the list.
	// Default: none. Example: `[dc1.example.org, dc2.example.org]`.
	Overlords []string `yaml:"overlords"`
	// Fingerprint of the fleet's root key, as `dominion pin` prints it. It is required for enrolment. Afterwards it is
	// optional, but if it is set, it must match the root key.
	// Default: none. Example: `sha256:…`.
	Pin string `yaml:"pin"`
	// Digest of a roster, the signed list of people that machines obey. A machine that has no roster yet waits for the
	// one with this digest. `dominion roster adopt` writes this key so that an older agent, which does not know the key
	// and would ignore the roster, refuses to start. See docs/security/roster.md.
	// Default: none. Example: `sha256:…`.
	Roster string `yaml:"roster"`

	// File with an enrolment token. The agent reads it only while it has no valid certificate. Without a token, the
	// agent waits until an operator admits it with `dominion cert sign`.
	// Default: none. Example: `/etc/dominion/minion.token`.
	TokenFile string `yaml:"token_file"`
	// HTTP proxy for all connections to overlords. The URL must not contain a user name or password; put those into
	// `proxy_login_file`. See docs/operate/networks.md.
	// Default: none; the agent tries a direct connection first, and then the proxy in `https_proxy`. Example:
	// `http://proxy.example.org:3128`.
	Proxy string `yaml:"proxy"`
	// File with `USER:PASSWORD` for the proxy in `proxy`. Other users must not be able to read the file.
	// Default: none. Example: `/etc/dominion/proxy.login`.
	ProxyLoginFile string `yaml:"proxy_login_file"`
	// Address on which overlords may connect to this machine.
	// Default: none. Example: `":51234"`.
	Listen string `yaml:"listen"`
	// Local access policy: the file that limits what operators may call on this machine. No overlord can override it.
	// If you set this key, the file must exist.
	// Default: `STATE/policy.yaml`, if it exists. Example: `/etc/dominion/minion-policy.yaml`.
	Policy string `yaml:"policy"`
	// Lowest level that is logged: debug, info, warn or error.
	// Default: `info`. Example: `debug`.
	LogLevel string `yaml:"log_level"`
	// Format of the log: text (key=value) or json. The configuration file of a new installation sets this key to text.
	// Default: text on a terminal, else json. Example: `text`.
	LogFormat config.LogFormat `yaml:"log_format"`
	// Maximum number of calls that the agent runs at the same time, up to 10,000. A call that waits for a lock does not
	// count, and goes on as soon as it has the lock.
	// Default: `64`. Example: `8`.
	MaxRunning int `yaml:"max_running"`
	// Maximum number of calls that wait for their turn, up to 100,000. The agent refuses further calls as busy.
	// Default: `1024`. Example: `100`.
	MaxQueued int `yaml:"max_queued"`
	// Maximum number of open terminals and tunnels, up to `max_running`. Each also counts as a running call. The last
	// eighth of this number is reserved for terminals, so that tunnels cannot use it all up.
	// Default: half of `max_running`. Example: `4`.
	MaxStreams int `yaml:"max_streams"`
	// Recordings of terminals. See docs/daily/shell.md.
	Terminal Terminal `yaml:"terminal"`

	// Absolute path of the directory with your own modules. Only root and the agent's user may have write access to
	// this directory and those above it. See docs/daily/writing-modules.md.
	// Default: `/etc/dominion/modules.d`. Example: `/opt/modules`.
	ModulesDir string `yaml:"modules_dir"`
	// Let orders install and remove modules in `modules_dir` (`dominion module push`).
	// Default: `false`. Example: `true`.
	ModulesPush bool `yaml:"modules_push"`
	// Maximum private memory for each process of one of your own modules.
	// Default: `512`. Example: `1G`.
	ModulesMemory int `yaml:"modules_memory_mb" unit:"MiB"`
	// Absolute path of the directory with your own facts. As with `modules_dir`, only root and the agent's user may
	// have write access. See docs/daily/targets.md.
	// Default: `/etc/dominion/facts.d`. Example: `/opt/facts`.
	FactsDir string `yaml:"facts_dir"`
	// Report packages, users and more to the overlord, with their changes. See docs/daily/inventory.md.
	// Default: `on`. Example: `off`.
	Inventory *bool `yaml:"inventory"`
	// Sections of the inventory that the agent does not report.
	// Default: none. Example: `[ports, updates]`.
	InventorySkip []string `yaml:"inventory_skip"`
	// Absolute path of the directory with the Nagios plugins. As with `modules_dir`, only root and the agent's user may
	// have write access.
	// Default: `/usr/lib/nagios/plugins`, else `/usr/lib64/nagios/plugins`. Example: `/opt/plugins`.
	ChecksDir string `yaml:"checks_dir"`
	// The user that Nagios plugins run as, and which plugins orders may run. See docs/operate/monitoring.md.
	Checks Checks `yaml:"checks"`

	// Up to 64 rules that raise events. Each rule is of one of three kinds: it runs a plugin (`check`), watches the
	// inventory (`outside`), or evaluates conditions (`when`, `critical` or both). See docs/operate/monitoring.md.
	// Default: none. Example: `[{name: busy, when: load.m5 > 8.0}]`.
	Events []rules.Rule `yaml:"events"`

	// The server that answers confd queries about cluster data. It runs only while this machine is a candidate, that
	// is, one of the machines chosen to answer them. See docs/migrate/ganeti-confd.md.
	Confd Confd `yaml:"confd"`
	// The XML-RPC interface for programs written for Func. See docs/migrate/func.md.
	Func Func `yaml:"func"`

	// File is where the keys were read from. It is empty without a file.
	File string `yaml:"-"`
	// Misread is that of config.File. The agent still starts, so that an order can mend the file.
	Misread error `yaml:"-"`

	// Token is a join token. It takes precedence over TokenFile.
	Token string `yaml:"-"`
	// Root goes before the default directories. Tests set it, so that they use none of the host's.
	Root string `yaml:"-"`
	// ProxyLogin is USER:PASSWORD. It takes precedence over ProxyLoginFile.
	ProxyLogin string `yaml:"-"`
	// Version of the agent, shown by agent.version and in HELLO. Empty: "devel".
	Version string `yaml:"-"`
	// Upgrades allows agent.upgrade. The caller of Run then handles upgrader.ErrUpgrade.
	Upgrades bool `yaml:"-"`
	// Trial is the job of the upgrade that has this program on trial. Empty: it is not on trial.
	Trial string `yaml:"-"`
	// Reload, when not nil, makes Run read the policy again on each signal.
	Reload <-chan os.Signal `yaml:"-"`
	// Reread, when not nil, returns the current configuration. Run calls it on each signal of Reload.
	Reread func() (Config, error) `yaml:"-"`
	// Load, when not nil, returns the configuration that the next start would have. Unlike Reread, it applies nothing.
	// It reads its file at the path that locate returns.
	Load func(locate func(path string) string) (Config, error) `yaml:"-"`
	// Status, when not nil, gets a status line when a session begins or ends.
	Status func(text string) `yaml:"-"`
	// Now, when not nil, is this machine's clock.
	Now func() time.Time `yaml:"-"`
	// Ready, when not nil, is called once the agent listens and begins to enrol
	// and to connect, with the address it listens on (nil: it does not).
	Ready func(listening net.Addr) `yaml:"-"`
}

// Confd configures the answering of confd queries.
type Confd struct {
	// UDP address on which the machine answers confd queries. With `off`, the machine never becomes a candidate (a
	// machine that answers such queries).
	// Default: `:1814`. Example: `192.0.2.1`.
	Listen string `yaml:"listen"`
}

// Func configures the Func face: XML-RPC on the port of Listen, for the callers that access lists in
// Func's format allow.
type Func struct {
	// Turn the interface on. It needs `acl_dir`, and uses the port of the top-level key `listen`.
	// Default: `false`. Example: `true`.
	Enabled bool `yaml:"enabled"`
	// Absolute path of the directory with Func's access lists, `*.acl`. Only root and the agent's user may have write
	// access. The agent rereads lists that change.
	// Default: none. Example: `/etc/dominion/acl.d`.
	ACLDir string `yaml:"acl_dir"`
	// Let this machine's overlords call everything, whatever the access lists say.
	// Default: `false`. Example: `true`.
	OverlordOverride bool `yaml:"overlord_override"`
}

func (f Func) check(listen string) error {
	switch {
	case !f.Enabled:
		return nil
	case listen == "":
		return errors.New("func: enabled: the Func interface requires the listen setting, which is empty; set " +
			"listen: :51234")
	case f.ACLDir == "":
		return errors.New("func: acl_dir: a directory is required; without access lists, all calls are denied")
	case !filepath.IsAbs(f.ACLDir):
		return fmt.Errorf("func: acl_dir: %q is not an absolute path", f.ACLDir)
	}
	return nil
}

// Address returns the address with the defaults filled in, or candidate.Off.
func (c Confd) Address() (string, error) {
	if c.Listen == candidate.Off {
		return c.Listen, nil
	}
	port := strconv.Itoa(confd.DefaultPort)
	if c.Listen == "" {
		return ":" + port, nil
	}
	addr, err := listenAddress(c.Listen, port)
	if err != nil {
		return "", fmt.Errorf("confd: listen: %w", err)
	}
	return addr, nil
}

// LoadConfig reads a configuration file; see package config for its errors. It does not validate the
// result, because flags may still change it. Check and Run do that.
func LoadConfig(path string) (Config, error) {
	f, err := config.Load[Config](path)
	f.Value.Misread = f.Misread
	return f.Value, err
}

// settings is a Config that has been checked.
type settings struct {
	identity.Settings
	roster        string
	listen        string
	confd         string // or candidate.Off
	funcACL       string // directory; empty: there is no Func face
	funcOverride  bool
	policy        string
	policyMust    bool // the policy file was named and must exist
	level         slog.Level
	running       int
	queued        int
	streams       int
	terminal      Terminal
	modulesDir    string
	factsDir      string
	inventory     bool
	inventorySkip []string
	modulesPush   bool
	modulesMemory uint64 // bytes
	checks        check.Plugins
	rules         rules.Set
	version       string
}

// Check validates the configuration. The error names the key at fault.
func (c Config) Check() error {
	_, err := c.check()
	return err
}

// Level returns the configured log level.
func (c Config) Level() (slog.Level, error) { return parseLevel(c.LogLevel) }

func (c Config) check() (settings, error) {
	s := settings{
		Settings: identity.Settings{
			State: c.State, Token: c.Token, TokenFile: c.TokenFile, Pin: input.Lower(c.Pin), Now: c.Now,
			IsListening: c.Listen != "",
		},
		policy: c.Policy, policyMust: c.Policy != "", version: c.Version,
	}
	if s.Now == nil {
		s.Now = time.Now
	}
	if err := s.setName(c.Name); err != nil {
		return settings{}, err
	}
	s.State = cmp.Or(s.State, c.Root+DefaultState)
	s.policy = cmp.Or(s.policy, filepath.Join(s.State, filePolicy.Name))
	s.version = cmp.Or(s.version, "devel")
	for _, a := range c.Overlords {
		addr, err := input.Dial(a, "51235")
		if strings.HasPrefix(a, ":") && err != nil { // this machine
			addr, err = input.Listen(a, "51235")
		}
		if err != nil {
			return settings{}, fmt.Errorf("overlords: %w", err)
		}
		s.Overlords = append(s.Overlords, addr)
	}
	if c.Listen != "" {
		addr, err := listenAddress(c.Listen, "51234")
		if err != nil {
			return settings{}, fmt.Errorf("listen: %w", err)
		}
		s.listen = addr
	}
	var err error
	if s.confd, err = c.Confd.Address(); err != nil {
		return settings{}, err
	}
	if err = c.Func.check(s.listen); err != nil {
		return settings{}, err
	}
	if c.Func.Enabled {
		s.funcACL, s.funcOverride = filepath.Clean(c.Func.ACLDir), c.Func.OverlordOverride
	}
	if len(s.Overlords) == 0 && s.listen == "" {
		return settings{}, errors.New("overlords: no overlord is configured; specify --overlord HOST:51235, or set " +
			"listen to accept connections from one")
	}
	if s.Pin != "" {
		if err := pki.CheckPin(s.Pin); err != nil {
			return settings{}, fmt.Errorf("pin: %w", err)
		}
	}
	if s.level, err = parseLevel(c.LogLevel); err != nil {
		return settings{}, err
	}
	if s.running, err = bound("max_running", c.MaxRunning, agent.DefaultRunning, 10_000); err != nil {
		return settings{}, err
	}
	if s.queued, err = bound("max_queued", c.MaxQueued, agent.DefaultQueued, 100_000); err != nil {
		return settings{}, err
	}
	err = cmp.Or(s.setProxy(c), s.setStreams(c), s.setModules(c), s.setInventory(c), s.setRoster(c), s.ApplyOrders())
	if err != nil {
		return settings{}, err
	}
	if s.rules, err = rules.Compile(c.Events); err != nil {
		return settings{}, err
	}
	return s, nil
}

func (s *settings) setRoster(c Config) error {
	if s.roster = input.Lower(c.Roster); s.roster != "" && pki.CheckPin(s.roster) != nil {
		return fmt.Errorf("roster: %.80q is not a valid digest; use the full digest that dominion roster status "+
			"prints", c.Roster)
	}
	return nil
}

func (s *settings) setProxy(c Config) error {
	p, err := dial.NewProxy("proxy", c.Proxy, c.ProxyLoginFile)
	s.Dialer.Proxy = p.WithLogin(c.ProxyLogin)
	return err
}

func (s *settings) setModules(c Config) error {
	s.modulesDir, s.modulesPush = c.ModulesDir, c.ModulesPush
	s.modulesDir = cmp.Or(s.modulesDir, c.Root+site.DefaultDir)
	if !filepath.IsAbs(s.modulesDir) {
		return fmt.Errorf("modules_dir: %q is not an absolute path", s.modulesDir)
	}
	if s.factsDir = cmp.Or(c.FactsDir, c.Root+facts.DefaultDir); !filepath.IsAbs(s.factsDir) {
		return fmt.Errorf("facts_dir: %q is not an absolute path", s.factsDir)
	}
	if s.checks = c.Checks.plugins(c.ChecksDir); !filepath.IsAbs(s.checks.Dir) {
		return fmt.Errorf("checks_dir: %q is not an absolute path", s.checks.Dir)
	}
	mb, err := bound("modules_memory_mb", c.ModulesMemory, site.DefaultMemory>>20, 1<<20)
	s.modulesMemory = uint64(mb) << 20
	return cmp.Or(err, c.Checks.Check())
}

func (s *settings) setName(name string) error {
	if name == "" {
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("name: not set, and the host name cannot be determined: %w", err)
		}
		name = host
	}
	n, err := input.Name(name)
	if err != nil {
		return fmt.Errorf("name: %w", err)
	}
	s.Name = n
	return nil
}

func parseLevel(s string) (slog.Level, error) {
	if s == "" {
		return slog.LevelInfo, nil
	}
	var l slog.Level
	if err := l.UnmarshalText([]byte(s)); err != nil {
		return 0, fmt.Errorf("log_level: %q is not debug, info, warn or error", s)
	}
	return l, nil
}

func bound(key string, v, def, highest int) (int, error) {
	switch {
	case v == 0:
		return def, nil
	case v < 0 || v > highest:
		return 0, fmt.Errorf("%s: %d is not between 1 and %d", key, v, highest)
	}
	return v, nil
}

// listenAddress is input.Listen, but also accepts a host name without a port.
func listenAddress(addr, port string) (string, error) {
	if full, err := input.Dial(addr, port); err == nil && !strings.Contains(addr, ":") {
		return full, nil
	}
	return input.Listen(addr, port)
}

func (s *settings) setInventory(c Config) error {
	s.inventory, s.inventorySkip = c.Inventory == nil || *c.Inventory, c.InventorySkip
	if err := inventory.CheckSections(c.InventorySkip...); err != nil {
		return fmt.Errorf("inventory_skip: %w", err)
	}
	if slices.Contains(c.InventorySkip, inventory.Packages) {
		s.inventorySkip = slices.Concat(c.InventorySkip, []string{inventory.Sources, inventory.Unfinished})
	}
	if slices.Contains(c.InventorySkip, inventory.Updates) {
		s.inventorySkip = slices.Concat(s.inventorySkip, []string{inventory.Lists, inventory.Security})
	}
	return nil
}
