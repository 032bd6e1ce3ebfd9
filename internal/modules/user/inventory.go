package user

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"dominion/call"
	"dominion/internal/machine/inventory"
	"dominion/internal/text/truncate"
)

// Sources returns the inventory's sections of local users and of their ssh keys.
func Sources(stat inventory.StatFunc) []inventory.Source { return here.newSources(stat) }

func (m machine) newSources(stat inventory.StatFunc) []inventory.Source {
	passwd := m.Root + "/etc/passwd"
	keyFiles := []string{passwd}
	return []inventory.Source{{
		Section: inventory.Users, Read: m.describeUsers,
		Stamp: func() string { return inventory.StampFiles(stat, passwd, m.Root+"/etc/group") },
	}, {
		Section: inventory.Keys, Stamp: func() string { return inventory.StampFiles(stat, keyFiles...) },
		Read: func(context.Context) (map[string]string, error) {
			keys, files, err := m.describeKeys()
			keyFiles = append(files, passwd)
			return keys, err
		},
	}}
}

func (m machine) describeUsers(context.Context) (map[string]string, error) {
	users, err := m.Users()
	if err != nil {
		return nil, err
	}
	groups, err := m.Groups()
	memberOf := make(map[string][]string)
	for _, g := range groups {
		for _, name := range g.Members {
			memberOf[name] = append(memberOf[name], g.Name)
		}
	}
	out := make(map[string]string, len(users))
	for _, u := range users {
		value := fmt.Sprintf("%d:%d %s %s", u.UID, u.GID, u.Home, u.Shell)
		if in := memberOf[u.Name]; len(in) > 0 {
			slices.Sort(in)
			value += " in " + strings.Join(in, ",")
		}
		addLine(out, u.Name, value)
	}
	return out, err
}

// addLine keeps every line of a name, since a second one may give more rights than the first.
func addLine(values map[string]string, name, line string) {
	values[name] = strings.TrimPrefix(values[name]+"; "+strings.TrimSpace(line), "; ")
}

// describeKeys also returns the paths whose change matters. A user controls her own files, so their problems are an
// item, and cost the others nothing.
func (m machine) describeKeys() (keys map[string]string, watched []string, _ error) {
	users, err := m.Users()
	patterns := strings.Fields(defaultKeyFiles)
	for _, s := range m.findServers() { // To ask sshd about each account would cost too much.
		patterns = append(patterns, splitWords(s.listValues(nil, keywordFiles)...)...)
		watched = slices.Concat(watched, s.config.paths, startFiles)
	}

	keys = make(map[string]string)
	isRead := make(map[string]bool)
	for _, u := range users {
		if !filepath.IsAbs(u.Home) {
			continue
		}
		r := &keyring{user: u}
		if err := m.addKeyFiles(r, patterns); err != nil {
			addLine(keys, u.Name, call.DetailOf(err))
		}
		for _, file := range r.paths {
			name := u.Name
			// For an account whose home is "/", even the default files count as shared.
			if slices.Contains(r.shared, file) && filepath.Dir(file) != m.ssh(u) {
				name = "*"
			}
			watched = append(watched, filepath.Dir(file))
			_, err := os.Lstat(file)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || isRead[name+file] {
				continue
			}
			isRead[name+file] = true
			watched = append(watched, file)
			if err := addKeys(keys, name, file); err != nil {
				stamp := sha256.Sum256([]byte(inventory.StampFiles(inventory.StatNow, file)))
				base := filepath.Base(file)
				addLine(keys, name, fmt.Sprintf("%s is not read whole: %v (state %.4x)", base, err, stamp))
			}
		}
	}
	slices.Sort(watched)
	return keys, slices.Compact(watched), err
}

func addKeys(keys map[string]string, user, file string) error {
	const maxLines, maxComment = 500, 60
	text, err := readAsSSHD(file)
	found := 0
	for line := range bytes.Lines(text) {
		k, err := parseKeyLine(line)
		if err != nil {
			continue
		}
		if found++; found > maxLines {
			return fmt.Errorf("it has more than %d keys", maxLines)
		}
		value := truncate.Line(k.kind, maxComment) + " " + truncate.Line(k.comment, maxComment)
		if k.options != "" { // Their commands and variables may hold secrets.
			value += fmt.Sprintf(" (options %.4x)", sha256.Sum256([]byte(k.options)))
		}
		addLine(keys, user+" "+k.fingerprint(), value)
	}
	return err
}

// readAsSSHD follows links, as sshd does. A user chooses where they lead, so it opens nothing but a regular file.
func readAsSSHD(file string) ([]byte, error) {
	handle, err := os.OpenFile(file, unix.O_PATH, 0)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer handle.Close()
	info, err := handle.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 { // The files in /proc have no size.
		return nil, err
	}
	f, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", handle.Fd()), unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxKeysFile))
	if info.Size() > maxKeysFile {
		return text, fmt.Errorf("it has more than %d bytes", maxKeysFile)
	}
	return text, errors.Unwrap(err)
}
