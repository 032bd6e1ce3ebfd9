package perceussite

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/text/lazyregexp"
)

// The files of the old master that consist of KEY = VALUE lines, relative to its /.
const (
	MainConfig     = "etc/perceus/perceus.conf"
	defaultsConfig = "etc/perceus/defaults.conf"
	serviceConfig  = "etc/sysconfig/perceus"
)

// Key is a setting of the old master.
type Key struct {
	File string // File is the base name of its file.
	Name string // Name is in lower case. For a line without "=", it is "line N".
	// Effect says what becomes of the key. It is empty if the import has never heard of it.
	Effect string

	value string
}

// keyEffects describes the keys that nothing carries over. %s stands for the value, which is otherwise secret.
func keyEffects() map[string]string {
	const (
		database = "no effect: the nodes come from the output of perceus node show"
		control  = "the overlord has no control port; use the commands of dominion"
		newNodes = "a new node waits for approval, is enabled, and has no group, capsule or debug level"
		dhcp     = "the overlord does not start a DHCP server"
	)
	return map[string]string{
		"master network device": "the overlord listens on provision.listen and provision.legacy_listen instead of %s",
		"node timeout":          "no effect: only the web page of Perceus used it",
		"node name":             "to name new nodes as before, set provision.names to \"%s\"",
		"first node":            "to number new nodes as before, set provision.first_number to %s",
		"total nodes":           "only the pattern provision.names limits the number of new nodes",

		"database type": database, "database server": database, "database name": database,
		"database user": database, "database pass": database,
		"controlport bind address": control, "controlport allow address": control,
		"group name": newNodes, "vnfs name": newNodes, "enabled": newNodes, "debug": newNodes,
		"no_leasefile": dhcp, "dhcp_opts": dhcp, "no_network_manager": dhcp,
	}
}

// readConfig reads every key of the old master.
func (s *Site) readConfig() error {
	for _, file := range []string{MainConfig, defaultsConfig, serviceConfig} {
		text, err := s.read(filepath.Join(s.root, file))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read the configuration of Perceus: %w", err)
		}
		s.HasConfig = s.HasConfig || file == MainConfig
		s.keys = append(s.keys, parseKeys(path.Base(file), string(text))...)
	}
	return nil
}

// comment matches the comment of a line, but not the digits of a pattern such as n####.
var comment = lazyregexp.New(`(^|\s)#.*`)

// parseKeys returns each key once, with the first item of its last value.
func parseKeys(file, text string) []Key {
	var keys []Key
	index := make(map[string]int)
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line = comment().ReplaceAllString(line, "")
		if strings.TrimSpace(line) == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			name = fmt.Sprint("line ", i+1)
		}
		name = strings.ToLower(strings.Join(strings.Fields(name), " "))
		value, _, _ = strings.Cut(value, ",")
		if _, seen := index[name]; !seen {
			index[name] = len(keys)
			keys = append(keys, Key{File: file, Name: name})
		}
		keys[index[name]].value = strings.Trim(value, " \t\r\"'")
	}
	return keys
}

// ClaimSetting returns a value of perceus.conf, or "" if the key or the file is missing. The caller now has to
// account for the key, which UnclaimedKeys no longer lists.
func (s *Site) ClaimSetting(name string) string {
	at := slices.IndexFunc(s.keys, func(k Key) bool { return k.File == path.Base(MainConfig) && k.Name == name })
	if at < 0 {
		return ""
	}
	value := s.keys[at].value
	s.keys = slices.Delete(s.keys, at, at+1)
	return value
}

// UnclaimedKeys returns all keys of the old master that nobody has claimed, in the order of their files.
func (s *Site) UnclaimedKeys() []Key {
	keys, effects := slices.Clone(s.keys), keyEffects()
	for i, k := range keys {
		keys[i].Effect = strings.Replace(effects[k.Name], "%s", k.value, 1)
	}
	return keys
}
