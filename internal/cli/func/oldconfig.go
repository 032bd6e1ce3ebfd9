package funccmd

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// groupsQuery dumps the groups in Func's database in the format of Func's groups file.
const groupsQuery = "SELECT '[' || g.name || ']' || char(10) || 'host = ' || group_concat(h.name) FROM groups g JOIN hosts h ON h.group_id = g.id GROUP BY g.id"

// oldSite lists an old overlord's files as its configuration names them, relative to its root.
type oldSite struct {
	certs    []string // certificate directories; the first is certmaster's
	ending   string   // extension of the certificate files
	requests []string // directories of pending requests
	database string   // the groups database
	down     string   // the list of machines that are not called
	acls     string

	hasDatabase bool // hasDatabase reports whether Func used database.
	hasPuppet   bool // hasPuppet reports whether Func knew its machines by puppetCerts.
	puppetCerts string
	puppetCRL   string
}

// oldConfig is a configuration file. Reading a key claims it.
type oldConfig struct {
	name      string
	unclaimed []iniOption
}

// readSite reads the old configuration. Missing keys get the defaults of Func and certmaster.
func (o *oldFunc) readSite(p oldPlaces) oldSite {
	certmaster := o.readConfig(p, "etc/certmaster/certmaster.conf")
	overlord := o.readConfig(p, "etc/func/overlord.conf")
	minion := o.readConfig(p, "etc/func/minion.conf")
	o.readConfig(p, "etc/certmaster/minion.conf")
	o.readConfig(p, "etc/func/async_methods.conf")

	s := oldSite{
		certs:       certmaster.claimDirs("certroot", "var/lib/certmaster/certmaster/certs"),
		requests:    certmaster.claimDirs("csrroot", "var/lib/certmaster/certmaster/csrs"),
		ending:      "." + certmaster.claimText("main", "cert_extension", "cert"),
		database:    overlord.claimPath("group_db", "var/lib/certmaster/groups.db"),
		down:        overlord.claimPath("host_down_list", oldDownFile),
		acls:        minion.claimPath("acl_dir", "etc/func/minion-acl.d"),
		hasDatabase: overlord.claimText("main", "backend", "") == "sqlite",
		hasPuppet:   !isOff(overlord.claimText("main", "puppet_minions", "no")),
		puppetCerts: overlord.claimPath("puppet_signed_certs_dir", "var/lib/puppet/ssl/ca/signed"),
		puppetCRL:   overlord.claimPath("puppet_crl", "var/lib/puppet/ssl/ca/ca_crl.pem"),
	}
	peers := certmaster.claimPath("peerroot", "var/lib/certmaster/peers")
	if isOff(certmaster.claimText("main", "peering", "yes")) {
		o.ignore("peering was off", peers)
	} else {
		s.certs = append(s.certs, peers)
	}
	return s
}

// readConfig reads a configuration file, which need not exist.
func (o *oldFunc) readConfig(p oldPlaces, name string) *oldConfig {
	c := &oldConfig{name: name}
	o.configs = append(o.configs, c)
	var text []byte
	s, err := p.spot("", name)
	if err == nil {
		text, err = s.read("")
		s.tree.Close()
	}
	if errors.Is(err, fs.ErrNotExist) {
		return c
	}

	o.found = true
	if err != nil {
		o.miss("file", name, "%v; the import has used the defaults", plainError(err))
	}
	var problems []iniProblem
	c.unclaimed, problems = readINI(text)
	for _, problem := range problems {
		o.miss("setting", name, "%s", problem)
	}
	return c
}

// claimText returns the last value of a key, or usual if there is none.
func (c *oldConfig) claimText(section, key, usual string) string {
	c.unclaimed = slices.DeleteFunc(c.unclaimed, func(opt iniOption) bool {
		isWanted := opt.Section == section && opt.Key == key
		if isWanted && opt.Value != "" {
			usual = opt.Value
		}
		return isWanted
	})
	return usual
}

// claimPath is claimText for a path in the main section. The result is relative to the root.
func (c *oldConfig) claimPath(key, usual string) string {
	return confinePath(c.claimText("main", key, usual))
}

// claimDirs is claimPath, followed by the directories of further CAs, which some sites had.
func (c *oldConfig) claimDirs(key, usual string) []string {
	dirs := []string{c.claimPath(key, usual)}
	for _, opt := range slices.Clone(c.unclaimed) {
		if !strings.HasPrefix(opt.Section, "ca:") {
			continue
		}
		if dir := c.claimText(opt.Section, key, ""); dir != "" {
			dirs = append(dirs, confinePath(dir))
		}
	}
	return dirs
}

func confinePath(name string) string { return strings.TrimPrefix(path.Clean("/"+name), "/") }

// isOff reports whether a value is empty, zero or false.
func isOff(value string) bool {
	return slices.Contains([]string{"", "0", "0.0", "no", "false", "off"}, strings.ToLower(value))
}
