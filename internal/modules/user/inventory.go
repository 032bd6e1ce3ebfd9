package user

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"dominion/internal/inventory"
)

// Sources returns the inventory's sections of local users and of their ssh keys.
func Sources() []inventory.Source { return here.newSources() }

func (m machine) newSources() []inventory.Source {
	passwd := m.Root + "/etc/passwd"
	keyFiles := []string{passwd}
	return []inventory.Source{{
		Section: inventory.Users, Read: m.describeUsers,
		Stamp: func() string { return inventory.StampFiles(passwd, m.Root+"/etc/group") },
	}, {
		Section: inventory.Keys, Stamp: func() string { return inventory.StampFiles(keyFiles...) },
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
	for _, u := range slices.Backward(users) { // The first line of a name counts.
		out[u.Name] = fmt.Sprintf("%d:%d %s %s", u.UID, u.GID, u.Home, u.Shell)
		if in := memberOf[u.Name]; len(in) > 0 {
			slices.Sort(in)
			out[u.Name] += " in " + strings.Join(in, ",")
		}
	}
	return out, err
}

// describeKeys also returns the files that it has tried. A user controls her own file, so its problems are an item, and
// cost the others nothing.
func (m machine) describeKeys() (keys map[string]string, files []string, _ error) {
	const maxOfUser, maxComment = 500, 60
	users, err := m.Users()
	keys = make(map[string]string)
	for _, u := range users {
		if !filepath.IsAbs(u.Home) || u.Home == "/" && u.UID != 0 || u.Home == "/dev/null" {
			continue
		}
		text, file, err := m.readKeys(u)
		if files = append(files, file); err != nil {
			keys[u.Name] = "not read: " + err.Error()
		}
		others := len(keys)
		for line := range bytes.Lines(text) {
			k, err := parseKeyLine(line)
			if err != nil {
				continue
			}
			if len(keys)-others == maxOfUser {
				keys[u.Name] = fmt.Sprintf("more than %d keys; digest %.6x", maxOfUser, sha256.Sum256(text))
				break
			}
			value := fmt.Sprintf("%.*s %.*s", maxComment, k.kind, maxComment, k.comment)
			if k.options != "" { // Their commands and variables may hold secrets.
				value += fmt.Sprintf(" (options %.2x)", sha256.Sum256([]byte(k.options)))
			}
			keys[u.Name+" "+k.fingerprint()] = value
		}
	}
	slices.Sort(files)
	return keys, slices.Compact(files), err
}
