package ansible

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Project is what Ansible reads besides the inventory, when it runs in a folder.
type Project struct {
	Dir string // Dir may hold group_vars and host_vars. It is empty if there is no such folder.

	// These defaults count less than an inventory, and less than the options of a command.
	User, Port, KeyFile, BecomeMethod string

	Warnings []string
}

// LoadProject reads the settings of Ansible for a run in dir: ansible.cfg, and the environment.
func LoadProject(dir string, getenv func(string) string) (Project, error) {
	p := Project{Dir: dir}
	// Another user could have put these files there, and they can make ssh run commands.
	if info, err := os.Stat(dir); err != nil || info.Mode()&0o002 != 0 {
		p.Dir = ""
		for _, name := range []string{"ansible.cfg", groupVars, hostVars} {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				p.Warnings = append(p.Warnings, "the current directory is world-writable, so ./"+name+" is ignored")
			}
		}
	}
	path, text, err := findConfig(p.Dir, getenv)
	if err != nil {
		return p, err
	}
	settings, err := parseConfig(string(text))
	if err != nil {
		return p, inFile(path, err)
	}
	p.User = cmp.Or(getenv("ANSIBLE_REMOTE_USER"), settings["defaults.remote_user"])
	p.Port = cmp.Or(getenv("ANSIBLE_REMOTE_PORT"), settings["defaults.remote_port"])
	p.BecomeMethod = cmp.Or(getenv("ANSIBLE_BECOME_METHOD"), settings["privilege_escalation.become_method"])
	key := settings["defaults.private_key_file"]
	if key != "" && key[0] != '~' && !filepath.IsAbs(key) {
		key = filepath.Join(filepath.Dir(path), key)
	}
	p.KeyFile = cmp.Or(getenv("ANSIBLE_PRIVATE_KEY_FILE"), key)
	// They would win over the options of the command, and often turn off the check of host keys.
	for _, name := range []string{"ssh_args", "ssh_common_args", "ssh_extra_args"} {
		if slices.ContainsFunc(strings.Fields(settings["ssh_connection."+name]), changesLogin) {
			p.Warnings = append(p.Warnings, path+": "+name+" is ignored; see --ssh-option, --jump and --ssh-config")
		}
	}
	return p, nil
}

// changesLogin reports whether a word of ssh's arguments does more than speed up Ansible.
func changesLogin(word string) bool {
	return word != "-o" && word != "-C" && !strings.HasPrefix(strings.TrimPrefix(word, "-o"), "Control")
}

// findConfig returns the first ansible.cfg that can be read, in Ansible's order. It may find none.
func findConfig(dir string, getenv func(string) string) (path string, text []byte, err error) {
	paths := []string{getenv("ANSIBLE_CONFIG")}
	if info, err := os.Stat(paths[0]); err == nil && info.IsDir() {
		paths[0] = filepath.Join(paths[0], "ansible.cfg")
	}
	if dir != "" {
		paths = append(paths, filepath.Join(dir, "ansible.cfg"))
	}
	if home := getenv("HOME"); home != "" {
		paths = append(paths, filepath.Join(home, ".ansible.cfg"))
	}
	for _, path := range append(paths, "/etc/ansible/ansible.cfg") {
		switch info, err := os.Stat(path); {
		case err != nil:
			continue
		case !info.Mode().IsRegular(): // ANSIBLE_CONFIG=/dev/null asks for no settings.
			return path, nil, nil
		case info.Size() > MaxSize:
			return path, nil, fmt.Errorf("%s is larger than %d bytes", path, MaxSize)
		}
		if text, err := readText(path); !errors.Is(err, os.ErrPermission) {
			return path, text, err
		}
	}
	return "", nil, nil
}

// parseConfig returns the settings of an ansible.cfg by "section.key", as Python's configparser reads them.
func parseConfig(text string) (map[string]string, error) {
	lines := map[string][]string{} // of each value
	section, key, keyIndent, n := "", "", 0, 0
	for raw := range strings.Lines(text) {
		n++
		line, _, _ := strings.Cut(raw, " ;")
		line, _, _ = strings.Cut(line, "\t;")
		indent := len(line) - len(strings.TrimLeft(line, " \t"))
		line = strings.TrimSpace(line)
		switch end, at := strings.IndexByte(line, ']'), strings.IndexAny(line, "=:"); {
		case line == "" || line[0] == '#' || line[0] == ';':
		case key != "" && indent > keyIndent:
			lines[key] = append(lines[key], line)
		case line[0] == '[' && end > 1:
			section, key = line[1:end], ""
		case section == "" || at < 1:
			return nil, atLine(n, errors.New("expected [SECTION], followed by lines of KEY = VALUE"))
		default:
			key, keyIndent = section+"."+strings.ToLower(strings.TrimSpace(line[:at])), indent
			if err := checkWord(key); err != nil {
				return nil, atLine(n, err)
			}
			lines[key] = []string{line[at+1:]}
		}
	}
	settings := make(map[string]string, len(lines))
	for key, parts := range lines {
		value := strings.TrimSpace(strings.Join(parts, " "))
		if last := len(value) - 1; last > 0 && value[0] == value[last] && (value[0] == '"' || value[0] == '\'') {
			value = value[1:last]
		}
		settings[key] = value
	}
	return settings, nil
}
