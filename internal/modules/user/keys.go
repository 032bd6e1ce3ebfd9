package user

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dominion/call"
	"dominion/internal/modules/lineend"
	"dominion/internal/modules/textdiff"
	"dominion/internal/sys/closedfile"
	"dominion/internal/sys/place"
	"dominion/module"
)

const (
	maxKeys = 1000 // in one answer

	maxOptions    = 20   // lines of one key whose options an answer shows
	maxOptionText = 4096 // bytes of each
)

// Keys is the answer of keys.
type Keys struct {
	Name string `json:"name" doc:"the account"`
	File string `json:"file" doc:"the file to which new keys are added"`
	Keys []Key  `json:"keys" doc:"the keys, in the order of the files; at most 1000"`
	Cut  int    `json:"cut,omitempty" doc:"number of keys omitted from the list"`

	OtherSources []string `json:"other_sources,omitempty" doc:"the commands and certificate authorities through which sshd may accept further keys"`
	Notice
}

// Key is an authorized ssh key of an account.
type Key struct {
	Type        string `json:"type" doc:"its kind, such as ssh-ed25519"`
	Fingerprint string `json:"fingerprint" doc:"SHA256:… as ssh-keygen -l shows it"`
	Comment     string `json:"comment,omitempty" doc:"its comment"`
	Options     string `json:"options,omitempty" doc:"the key's options"`
	Problem     string `json:"problem,omitempty" doc:"why sshd cannot use the key"`
	File        string `json:"file,omitempty" doc:"the key's file, unless it is the file to which new keys are added"`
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

	AllowUnverified bool `json:"allow_unverified" doc:"succeed although a certificate authority, or an AuthorizedKeysCommand that gives no answer, may still admit the key"`
}

// KeyChanged is the answer of key_add and key_remove.
type KeyChanged struct {
	Name        string   `json:"name" doc:"the account"`
	Changed     bool     `json:"changed" doc:"whether anything was done, or would be"`
	Fingerprint string   `json:"fingerprint" doc:"fingerprint of the key"`
	Keys        int      `json:"keys" doc:"number of keys that the account has afterwards"`
	Kept        []string `json:"kept,omitempty" doc:"only from key_add: other options that the key already had in the file, and that were kept"`
	Replaced    []string `json:"replaced,omitempty" doc:"only from key_add: the key's old options, which the given options replaced"`
	Diff        string   `json:"diff,omitempty" doc:"with dry_run: what would change in the files"`

	Sessions []Session `json:"sessions,omitempty" doc:"only from key_remove: the account's sessions, whichever key has opened them, at most 1000; stop them with process.kill"`
	Notice
}

func (m machine) keys(ctx context.Context, env *module.Env, in Which) (Keys, error) {
	r, err := m.findKeyring(ctx, env, in.Name)
	if err == nil {
		err = r.readFiles()
	}
	if err != nil {
		return Keys{}, err
	}

	out := Keys{Name: in.Name, File: r.main, Keys: []Key{}, OtherSources: r.describeOtherSources()}
	out.Warning = r.warning
	if r.doubt != nil {
		out.Warning = "the list may be incomplete: " + call.DetailOf(r.doubt)
	}
	size := 0
	for _, path := range r.paths {
		for l := range bytes.Lines(r.texts[path]) {
			k, err := parseKeyLine(l)
			if err != nil {
				continue
			}
			listed := Key{
				Type: k.kind, Fingerprint: k.fingerprint(), Comment: valid(k.comment), Options: valid(k.options),
			}
			if path != r.main {
				listed.File = valid(path)
			}
			size += 100 + 6*len(k.comment+k.options+listed.File) // worst case in JSON
			if len(out.Keys) == maxKeys || size > module.MaxOutput/2 {
				out.Cut++
				continue
			}
			if err := k.check(); err != nil {
				listed.Problem = err.Error()
			}
			out.Keys = append(out.Keys, listed)
		}
	}
	return out, nil
}

func valid(s string) string { return strings.ToValidUTF8(s, "\ufffd") }

func (m machine) keyAdd(ctx context.Context, env *module.Env, in KeyIn) (KeyChanged, error) {
	k, err := parseNewKey(in.Key)
	if err != nil {
		return KeyChanged{}, call.Errorf(call.Invalid, "field \"key\": %v", err)
	}
	r, err := m.findKeyring(ctx, env, in.Name)
	if err != nil {
		return KeyChanged{Name: in.Name, Fingerprint: k.fingerprint()}, err
	}
	var options []string
	out, err := m.changeKeys(ctx, r, in.Name, k.fingerprint(), in.DryRun, func(readErr error) error {
		if err := cmp.Or(readErr, r.doubt); err != nil { // Another file may restrict the key.
			return err
		}
		var path string
		path, options = r.addKey(k)
		if path == "" {
			return call.Errorf(call.Failed, "sshd reads no authorized_keys file that is specific to %s; check the "+
				"account's home directory, and AuthorizedKeysFile in sshd_config", in.Name)
		}
		if _, s, _ := m.secret(in.Name); hasExpired(s) {
			r.warning = "the account is locked or expired, so the key works only after it is opened again"
		} else if s.Locked && r.sshd["usepam"] == "no" {
			return call.Errorf(call.Failed, "sshd refuses the account, because it has UsePAM no and the password is "+
				"locked or unset; call user.unlock, or run: usermod -p '*' %s", in.Name)
		}
		if err := r.sshd.checkAccepted(k); err != nil {
			return err
		}
		return m.checkUsable(ctx, env, r, path)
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

// addKey changes each text that has the key, since a line without options in any file would let the key in. If no usual
// file has it, the main file gets it. addKey returns the first usual file, and the key's old options.
func (r *keyring) addKey(k key) (first string, options []string) {
	for _, path := range r.paths {
		if after, old := withKey(r.texts[path], k); old != nil {
			r.texts[path] = after
			options = append(options, old...)
			if slices.Contains(r.usual, path) {
				first = cmp.Or(first, path)
			}
		}
	}
	if first == "" {
		first = r.main
		r.texts[first], _ = withKey(r.texts[first], k)
	}
	return first, options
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

func (m machine) keyRemove(ctx context.Context, env *module.Env, in KeyRemoveIn) (KeyChanged, error) {
	print, damage := fingerprintOf(in.Key)
	if print == "" {
		return KeyChanged{}, call.Errorf(call.Invalid, "field \"key\": %v", damage)
	}
	r, err := m.findKeyring(ctx, env, in.Name)
	if err != nil {
		return KeyChanged{Name: in.Name, Fingerprint: print}, err
	}
	m.addReadableDefaults(r)
	out, err := m.changeKeys(ctx, r, in.Name, print, in.DryRun, func(readErr error) error {
		r.doubt = cmp.Or(readErr, r.doubt)
		for path, text := range r.texts {
			r.texts[path] = nil
			for line := range bytes.Lines(text) {
				if k, err := parseKeyLine(line); err != nil || k.fingerprint() != print {
					r.texts[path] = append(r.texts[path], line...)
				}
			}
		}
		return nil
	})
	if err != nil {
		return out, err
	}
	if !out.Changed && damage != nil { // the whole key may still open the account
		return KeyChanged{}, call.Errorf(call.Invalid, "field \"key\": %v", damage)
	}

	out.Sessions, err = listSessions(ctx, env, r.user)
	if doubt := cmp.Or(r.doubt, err); doubt != nil {
		return out, call.Errorf(call.Failed, "the key may still work; fix the cause and repeat the call: %s",
			call.DetailOf(doubt))
	}
	whole, _ := parseKey(strings.TrimSpace(in.Key)) // A fingerprint gives the zero key.
	return out, m.confirmRemoval(ctx, env, r, removedKey{key: whole, print: print}, in.AllowUnverified)
}

// fingerprintOf reads a key or a fingerprint. For a damaged key it returns both a fingerprint and an error.
func fingerprintOf(text string) (string, error) {
	line := strings.TrimSpace(text)
	if digest, ok := strings.CutPrefix(line, "SHA256:"); ok {
		if b, err := base64.RawStdEncoding.DecodeString(digest); err != nil || len(b) != sha256.Size {
			return "", errors.New("not a valid fingerprint; expected SHA256: followed by 43 characters, as " +
				"user.keys shows it")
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

// changeKeys writes those texts of a keyring that change has replaced. change gets the error of a file that could not
// be read. A file that cannot be written does not stop the others.
//
// It does not lock the accounts: while it waited for a copy to the home directory, nobody could lock a user.
func (m machine) changeKeys(
	ctx context.Context, r *keyring, name, print string, dry bool, change func(readErr error) error,
) (KeyChanged, error) {
	out := KeyChanged{Name: name, Fingerprint: print}
	unlock, err := place.LockAll(ctx, r.paths, place.Follow)
	if err != nil {
		return out, err
	}
	defer unlock()

	readErr := r.readFiles()
	before := maps.Clone(r.texts)
	if err := change(readErr); err != nil {
		return out, err
	}
	if ctx.Err() != nil { // sshd may have been stopped before its answer.
		return out, context.Cause(ctx)
	}
	out.Warning = r.warning

	var refusal error
	for _, path := range r.paths {
		after := r.texts[path]
		for l := range bytes.Lines(after) {
			if k, err := parseKeyLine(l); err == nil && k.check() == nil {
				out.Keys++
			}
		}

		switch {
		case bytes.Equal(before[path], after):
			continue
		case slices.Contains(r.shared, path):
			refusal = call.Errorf(call.Failed, "the key was not changed in %s, because other accounts may use that "+
				"file too", path)
			continue
		case !dry:
			if err := m.writeKeys(r.user, path, after); err != nil {
				refusal = fmt.Errorf("keys of %s: %w", name, err)
				continue
			}
		case !textdiff.IsPrivate(ctx):
			closedfile.NoteShown(ctx, path)
			diff, _ := textdiff.Unified(path, before[path], after)
			out.Diff += diff
		}
		out.Changed = true
	}
	return out, refusal
}
