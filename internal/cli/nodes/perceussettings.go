package nodes

import (
	"cmp"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/provision/nodescript"
	"dominion/internal/provision/perceussite"
)

// reportSettings accounts for the keys of the old master, and names the keys of overlord.yaml that the scripts need.
// dependOnRules has the nodes whose scripts differ between the rule sets.
func (s *siteImport) reportSettings(dependOnRules []string) {
	if s.how.GetRules() != nodescript.Perceus193.String() {
		s.needSetting(dependOnRules, "rules", "set it to perceus-1.9.3: otherwise nodes may get different scripts "+
			"than under Perceus")
	}
	sh, _ := filepath.EvalSymlinks(perceussite.DefaultShell) // After an error it is not bash.
	if s.how.GetShell() == "" && filepath.Base(sh) != "bash" {
		s.needSetting(s.inputs.Interpreters[perceussite.DefaultShell], "shell", "set it to /bin/bash: Perceus "+
			"modules expect sh to be bash")
	}
	s.reportTransfer(nodescript.Transfer{
		Method: s.carrySetting("method", s.how.GetMethod()),
		Master: s.carrySetting("master", s.how.GetMaster()),
		Prefix: s.carrySetting("prefix", s.how.GetPrefix()),
	})
	for _, state := range s.inputs.States.Sorted() {
		if s.conn != nil && !slices.Contains(s.how.GetStates(), state) {
			s.isIncomplete = true
			s.needSetting(nil, "states", "add "+state+": the site has scripts for this state")
		}
	}
	hasUsualPath := s.inPlace() || strings.HasSuffix(filepath.Clean(s.target.Dir), "/var/lib/perceus")
	if users := s.inputs.Variables["STATEDIR"]; len(users) > 0 && !hasUsualPath {
		s.report("setting", "provision.statedir", didDiffer, "the scripts of %s use $STATEDIR, which has a different "+
			"value than on the old master", folded(users))
	}
	for _, k := range s.site.UnclaimedKeys() {
		s.report("key", k.Name, didLeave, "%s: %s", k.File, cmp.Or(k.Effect, "this key is unknown, and is ignored"))
	}
}

// needSetting reports a key of overlord.yaml on which nodes depend. Without an overlord its value is not known.
func (s *siteImport) needSetting(nodes []string, key, note string) {
	if s.conn == nil {
		nodes = nil
	}
	s.reportGap(nodes, "setting", "provision."+key, didTodo, "%s", note)
}

// carrySetting compares a key of provision.vnfs with its counterpart in perceus.conf, and returns the value to use.
func (s *siteImport) carrySetting(key, have string) string {
	want := s.site.ClaimSetting("vnfs transfer " + key)
	switch {
	case want != "" && want != have:
		s.needSetting(s.inputs.Variables["VNFS"+strings.ToUpper(key)], "vnfs."+key, "set it to "+want+": this is "+
			"the value in perceus.conf")
	case want == "" && have != "" && s.site.HasConfig:
		s.report("setting", "provision.vnfs."+key, didDiffer, "it is %s, and perceus.conf has no value", have)
	case s.site.HasConfig:
		s.report("key", "vnfs transfer "+key, didSame, "provision.vnfs.%s has the value of perceus.conf", key)
	}
	return cmp.Or(want, have)
}

// reportTransfer checks that something serves the address from which the scripts tell the nodes to fetch files.
func (s *siteImport) reportTransfer(t nodescript.Transfer) {
	users := s.inputs.Variables["VNFSMASTER"]
	if len(users) == 0 || s.conn == nil {
		return
	}
	host, port, err := net.SplitHostPort(t.Master)
	if err != nil {
		host = t.Master
		port = "80"
	}
	switch {
	case host != "" && !isOwnAddress(host):
		s.report("server", t.Master, didKeep, "nodes fetch their files from this server, so it must keep running")
	case t.Method == "nfs":
		if dir := cmp.Or(t.Prefix, s.target.Dir); !isExported(dir) {
			s.reportGap(users, "server", "nfs", didTodo, "nodes mount %s from this host; install an NFS server, add "+
				"\"%[1]s NETWORK(ro,no_root_squash)\" to /etc/exports, and run exportfs -r", dir) //nolint:misspell // It is a program.
		}
	default:
		s.reportWebServer(users, port)
	}
}

func (s *siteImport) reportWebServer(users []string, port string) {
	if !strings.HasSuffix(s.how.GetBootAddress(), ":"+port) {
		s.needSetting(users, "listen", "set it to \":"+port+"\": the scripts fetch files from this port")
	}
	if !s.how.GetServesPerceus() {
		s.needSetting(users, "legacy_listen", "set it to ADDRESS:987: only then does the overlord serve the URLs of "+
			"Perceus")
	}
	for _, folder := range s.inputs.Downloads.Sorted() {
		if folder != "vnfs" {
			s.reportGap(s.inputs.Downloads[folder], "server", folder, didDiffer, "scripts fetch files from this "+
				"directory, but the URLs of Perceus reach only vnfs")
		}
	}
}

func isOwnAddress(host string) bool {
	addrs, _ := net.InterfaceAddrs() // After an error the host counts as another one, and is named in the report.
	return slices.ContainsFunc(addrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), host+"/") })
}

// isExported reports whether this host's NFS server exports a directory now.
func isExported(dir string) bool {
	table, _ := os.ReadFile("/var/lib/nfs/etab") // A host without a server has none.
	for line := range strings.Lines(string(table)) {
		export, _, _ := strings.Cut(line, "\t")
		if rel, err := filepath.Rel(export, dir); err == nil && filepath.IsLocal(rel) {
			return true
		}
	}
	return false
}
