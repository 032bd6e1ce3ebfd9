package user

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/modules/account"
	"dominion/internal/modules/lineend"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/place"
	"dominion/module"
)

const (
	maxKeysFile = 1 << 20 // bytes of authorized_keys
	maxKeys     = 1000    // in one answer

	maxOptions    = 20   // lines of one key whose options an answer shows
	maxOptionText = 4096 // bytes of each
)

// Keys is the answer of keys.
type Keys struct {
	Name string `json:"name" doc:"the account"`
	File string `json:"file" doc:"the file of its keys"`
	Keys []Key  `json:"keys" doc:"the keys, in the order of the file; at most 1000"`
	Cut  int    `json:"cut,omitempty" doc:"number of keys left out"`
}

// Key is an authorized ssh key of an account.
type Key struct {
	Type        string `json:"type" doc:"its kind, such as ssh-ed25519"`
	Fingerprint string `json:"fingerprint" doc:"SHA256:… as ssh-keygen -l shows it"`
	Comment     string `json:"comment,omitempty" doc:"its comment"`
	Options     string `json:"options,omitempty" doc:"the key's options"`
	Problem     string `json:"problem,omitempty" doc:"why sshd cannot use the key"`
}

// KeyIn is the input of key_add.
type KeyIn struct {
	Which
	Key    string `json:"key" doc:"one key as a line of authorized_keys: options if any, type, base64 and a comment" required:"true" max:"32768"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

// KeyRemoveIn is the input of key_remove.
type KeyRemoveIn struct {
	Which
	Key    string `json:"key" doc:"the key, as for key_add, or its fingerprint, SHA256:…" required:"true" max:"32768"`
	DryRun bool   `json:"dry_run" doc:"only show what would change"`
}

// KeyChanged is the answer of key_add and key_remove.
type KeyChanged struct {
	Name        string   `json:"name" doc:"the account"`
	Changed     bool     `json:"changed" doc:"whether anything was done, or would be"`
	Fingerprint string   `json:"fingerprint" doc:"fingerprint of the key"`
	Keys        int      `json:"keys" doc:"number of keys that the account has afterwards"`
	Kept        []string `json:"kept,omitempty" doc:"only from key_add: other options that the key already had in the file, and that were kept"`
	Replaced    []string `json:"replaced,omitempty" doc:"only from key_add: the key's old options, which the given options replaced"`
	Diff        string   `json:"diff,omitempty" doc:"with dry_run: what would change in the file"`
}

func (m machine) keys(_ context.Context, _ *module.Env, in Which) (Keys, error) {
	u, err := m.NeedUser(in.Name)
	if err != nil {
		return Keys{}, err
	}
	text, file, err := m.readKeys(u)
	if err != nil {
		return Keys{}, fmt.Errorf("keys of %s: %w", u.Name, err)
	}
	out := Keys{Name: u.Name, File: file, Keys: []Key{}}
	size := 0
	for l := range bytes.Lines(text) {
		k, err := parseKeyLine(l)
		if err != nil {
			continue
		}
		size += 100 + 6*(len(k.comment)+len(k.options)) // worst case in JSON
		if len(out.Keys) == maxKeys || size > module.MaxOutput/2 {
			out.Cut++
			continue
		}
		listed := Key{Type: k.kind, Fingerprint: k.fingerprint(), Comment: valid(k.comment), Options: valid(k.options)}
		if err := k.check(); err != nil {
			listed.Problem = err.Error()
		}
		out.Keys = append(out.Keys, listed)
	}
	return out, nil
}

func valid(s string) string { return strings.ToValidUTF8(s, "\ufffd") }

func (m machine) keyAdd(ctx context.Context, _ *module.Env, in KeyIn) (KeyChanged, error) {
	k, err := parseNewKey(in.Key)
	if err != nil {
		return KeyChanged{}, call.Errorf(call.Invalid, "field \"key\": %v", err)
	}
	var options []string
	out, err := m.changeKeys(ctx, in.Name, k.fingerprint(), in.DryRun, func(text []byte) []byte {
		text, options = withKey(text, k)
		return text
	})
	if err != nil {
		return out, err
	}
	var shown []string
	for _, o := range options {
		if o != "" && o != k.options && len(shown) < maxOptions {
			shown = append(shown, valid(o[:min(len(o), maxOptionText)]))
		}
	}
	if out.Changed {
		out.Replaced = shown
	} else {
		out.Kept = shown
	}
	return out, nil
}

// withKey returns the file with a key added, and the options of each line that already had the key.
func withKey(text []byte, k key) (after []byte, options []string) {
	for line := range bytes.Lines(text) {
		old, err := parseKeyLine(line)
		if err != nil || old.blob != k.blob {
			after = append(after, line...)
			continue
		}
		if options = append(options, old.options); len(options) == 1 {
			after = append(after, k.String()+lineend.Of(text)...)
		}
	}
	switch {
	case len(options) == 0:
		return lineend.Append(after, k.String()), nil
	case k.options == "":
		return text, options
	case slices.Contains(options, k.options) && !slices.Contains(options, ""): // a line without options would override them
		return text, options
	}
	return after, options
}

func parseKeyLine(line []byte) (key, error) { return parseKey(strings.TrimSuffix(string(line), "\n")) }

func (m machine) keyRemove(ctx context.Context, _ *module.Env, in KeyRemoveIn) (KeyChanged, error) {
	print, damage := fingerprintOf(in.Key)
	if print == "" {
		return KeyChanged{}, call.Errorf(call.Invalid, "field \"key\": %v", damage)
	}
	out, err := m.changeKeys(ctx, in.Name, print, in.DryRun, func(text []byte) (after []byte) {
		for line := range bytes.Lines(text) {
			if k, err := parseKeyLine(line); err != nil || k.fingerprint() != print {
				after = append(after, line...)
			}
		}
		return after
	})
	if err == nil && !out.Changed && damage != nil { // the whole key may still open the account
		return KeyChanged{}, call.Errorf(call.Invalid, "field \"key\": %v", damage)
	}
	return out, err
}

// fingerprintOf reads a key or a fingerprint. For a damaged key it returns both a fingerprint and an error.
func fingerprintOf(text string) (string, error) {
	line := strings.TrimSpace(text)
	if digest, ok := strings.CutPrefix(line, "SHA256:"); ok {
		if b, err := base64.RawStdEncoding.DecodeString(digest); err != nil || len(b) != sha256.Size {
			return "", errors.New("a fingerprint has 43 characters after SHA256:, as user.keys shows it")
		}
		return line, nil
	}
	k, damage := parseNewKey(text)
	if damage == nil {
		return k.fingerprint(), nil
	}
	k, err := parseKey(line)
	switch {
	case err != nil || k.hasKeyInComment():
		return "", damage
	case k.check() == nil: // the options do not matter here
		return k.fingerprint(), nil
	}
	return k.fingerprint(), damage
}

// changeKeys replaces a user's authorized_keys with the result of change. It does not lock the accounts: while it
// waited for a copy to the home directory, nobody could lock a user.
func (m machine) changeKeys(ctx context.Context, name, print string, dry bool, change func([]byte) []byte) (KeyChanged, error) {
	u, err := m.NeedUser(name)
	if err != nil {
		return KeyChanged{}, err
	}
	unlock, err := place.Lock(ctx, filepath.Join(m.ssh(u), "authorized_keys"), place.Open)
	if err != nil {
		return KeyChanged{}, err
	}
	defer unlock()

	before, file, err := m.readKeys(u)
	if err != nil {
		return KeyChanged{}, fmt.Errorf("keys of %s: %w", u.Name, err)
	}
	after := change(before)
	out := KeyChanged{Name: u.Name, Fingerprint: print, Changed: !bytes.Equal(before, after)}
	for l := range bytes.Lines(after) {
		if k, err := parseKeyLine(l); err == nil && k.check() == nil {
			out.Keys++
		}
	}
	if dry && !textdiff.IsPrivate(ctx) {
		out.Diff, _ = textdiff.Unified(file, before, after)
	}
	if out.Changed && !dry {
		if err := m.writeKeys(u, after); err != nil {
			out.Changed = false
			return out, fmt.Errorf("keys of %s: %w", u.Name, err)
		}
	}
	return out, nil
}

// ssh returns the path of a user's .ssh directory.
func (m machine) ssh(u account.User) string {
	return filepath.Join("/", m.Root, u.Home, ".ssh")
}

// readKeys returns the content of a user's authorized_keys, or nil if the file is missing.
func (m machine) readKeys(u account.User) (text []byte, file string, err error) {
	file = filepath.Join(m.ssh(u), "authorized_keys")
	if !filepath.IsAbs(u.Home) || u.Home == "/" && u.UID != 0 {
		return nil, file, call.Errorf(call.Failed, "%q is not a home directory of its own", u.Home)
	}
	p, err := place.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, file, nil
	}
	if err != nil {
		return nil, file, err
	}
	defer p.Close()
	f, info, err := p.File(os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, file, nil
	}
	if err != nil {
		return nil, file, err
	}
	defer f.Close()
	if uid, ok := owner(info); !ok || uid != u.UID && uid != 0 {
		return nil, file, call.Errorf(call.Failed, "%s belongs to uid %d", file, uid)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxKeysFile+1))
	if err != nil {
		return nil, file, err
	}
	if len(b) > maxKeysFile {
		return nil, file, call.Errorf(call.Failed, "%s has more than %d bytes", file, maxKeysFile)
	}
	return b, file, nil
}

func owner(info fs.FileInfo) (uint32, bool) {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return st.Uid, true
}

// writeKeys atomically replaces a user's authorized_keys. It creates ~/.ssh if necessary.
func (m machine) writeKeys(u account.User, text []byte) error {
	if err := m.makeSSH(u); err != nil {
		return err
	}
	p, err := place.Open(filepath.Join(m.ssh(u), "authorized_keys"))
	if err != nil {
		return err
	}
	defer p.Close()
	info, err := p.Dir.Stat(".")
	if err != nil {
		return err
	}
	if uid, ok := owner(info); !ok || uid != u.UID && uid != 0 {
		return call.Errorf(call.Failed, "%s belongs to uid %d", m.ssh(u), uid)
	}
	d, err := p.Create()
	if err != nil {
		return err
	}
	defer d.Discard()
	if _, err := d.File.Write(text); err != nil {
		return err
	}
	return d.Commit(place.As{Mode: new(fs.FileMode(0o600)), UID: new(int(u.UID)), GID: new(int(u.GID))})
}

// makeSSH creates ~/.ssh. It changes the owner through a descriptor, because the user could swap the
// directory behind the name.
func (m machine) makeSSH(u account.User) error {
	p, err := place.Open(m.ssh(u))
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Mkdir(0o700); err != nil {
		if errors.Is(err, fs.ErrExist) {
			return nil
		}
		return err
	}
	d, err := p.Dir.OpenFile(p.Base, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer d.Close()
	if names, err := d.Readdirnames(1); len(names) > 0 || !errors.Is(err, io.EOF) {
		return fmt.Errorf("%s was replaced after it was created", m.ssh(u))
	}
	return d.Chown(int(u.UID), int(u.GID))
}
