package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/mask"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/sshagent"
	"dominion/internal/trust/sshsig"
)

const (
	keyVariable = "DOMINION_SSH_KEY"
	keyListFile = "keys" // It is in rostersDir, and has the paths of the keys that this user has named.
)

// OnNotice sets the function that gets messages for the user, such as the request to touch a key. They are not escaped.
// Call it before the first order. Without such a function, the messages are warnings in the default log of log/slog.
func (c *Conn) OnNotice(tell func(message string)) { c.onNotice = tell }

func (c *Conn) notify(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if c.onNotice == nil {
		slog.Warn("notice from dominion", "text", text)
		return
	}
	c.onNotice(text)
}

// findSigners finds at least one of the wanted keys, the newest first. file is the user's choice, and may be empty.
// The file of an operator's own key is remembered once roster init or --key has named it.
func (c *Conn) findSigners(wanted []sshsig.Key, file string) ([]sshsig.Signer, error) {
	home, _ := findHome() // Without a home there are no files.
	named, _ := readFile(c.known.shelf.dir, keyListFile)
	public, _ := filepath.Glob(filepath.Join(home, ".ssh", "*.pub"))
	private, _ := filepath.Glob(filepath.Join(home, ".ssh", "id_*"))
	files := slices.Concat(strings.Split(string(named), "\n"), public, private)
	if file = cmp.Or(file, os.Getenv(keyVariable)); file != "" {
		key, err := sshsig.KeyOf(file)
		if err != nil {
			return nil, fmt.Errorf("read the ssh key %s: %w", file, err)
		} else if !slices.Contains(wanted, key) {
			return nil, call.Errorf(call.Denied, "the key %s is not allowed to sign this; see: dominion roster show",
				file)
		}
		wanted, files = []sshsig.Key{key}, []string{file}
	}
	if found := sshsig.Find(wanted, files); len(found) > 0 {
		c.sortNewestFirst(found)
		return found, nil
	}
	return nil, call.Errorf(call.Denied,
		"the roster requires your ssh key %s, which was not found in ssh-agent or ~/.ssh; run ssh-add, or set %s to "+
			"the key's path; %s", wanted[0].Fingerprint(), keyVariable, sshagent.OtherAgentAdvice)
}

// sortNewestFirst orders keys by the version with which they came into the roster, so that work which is signed during
// a change of keys outlasts the old key.
func (c *Conn) sortNewestFirst(signers []sshsig.Signer) {
	if len(signers) < 2 {
		return
	}
	age := make(map[sshsig.Key]int)    // It counts versions.
	v, _ := c.known.shelf.readNewest() // Versions that cannot be read tell no keys apart.
	for depth := 0; v != nil; depth++ {
		left := 0
		for _, s := range signers {
			if age[s.Key] == depth && v.OwnerOf(s.Key) != "" {
				age[s.Key]++
				left++
			}
		}
		if left < 2 || v.Serial == 1 {
			break
		}
		v, _ = c.known.shelf.read(v.Fleet, v.Serial-1)
	}
	slices.SortStableFunc(signers, func(a, b sshsig.Signer) int { return cmp.Compare(age[a.Key], age[b.Key]) })
}

// chooseSigner returns the first key that a script can use, or else the first that is in ssh-agent, or else the first.
// So an older key wins if the newest needs a passphrase or a touch. Each order takes one signature, whatever its
// machines and stages; an upgrade is two orders, and each connection through a tunnel is one.
func chooseSigner(signers []sshsig.Signer) sshsig.Signer {
	if len(signers) == 1 {
		return signers[0]
	}
	at := slices.IndexFunc(signers, func(s sshsig.Signer) bool { return !s.NeedsPerson() })
	if at < 0 {
		at = slices.IndexFunc(signers, func(s sshsig.Signer) bool { return s.File == "" })
	}
	return signers[max(at, 0)]
}

// noteOlderKey tells the user if lasting work gets another key than her newest, since it ends with its key.
func (c *Conn) noteOlderKey(wanted []sshsig.Key) {
	if len(wanted) < 2 {
		return
	}
	signers, err := c.findSigners(wanted, "")
	if err != nil { // Signing reports it.
		return
	}
	if chosen := chooseSigner(signers); chosen != signers[0] {
		c.notify("signing with your key %s, because %s needs a passphrase or a touch; to use that key instead, set "+
			"%s to its path", chosen.Key.Fingerprint(), signers[0].Key.Fingerprint(), keyVariable)
	}
}

// signPersonally signs with one of the wanted keys, of which there is at least one.
func (c *Conn) signPersonally(
	ctx context.Context, wanted []sshsig.Key, file, space string, text []byte,
) ([]byte, error) {
	signers, err := c.findSigners(wanted, file)
	if err != nil {
		return nil, err
	}
	s := chooseSigner(signers)
	if s.NeedsTouch() {
		c.notify("touch your security key")
	}
	return s.Sign(ctx, space, text)
}

// RememberKey lets later commands find a private ssh key outside ~/.ssh. It ignores a file without one beside it.
func (c *Conn) RememberKey(file string) error {
	dir := c.known.shelf.dir
	path, err := filepath.Abs(strings.TrimSuffix(file, ".pub"))
	named, _ := readFile(dir, keyListFile) // It may be the first.
	if _, missing := os.Stat(path); missing != nil || dir == "" || strings.Contains(string(named), path+"\n") {
		return err
	}
	return writeFile(dir, keyListFile, append(named, path+"\n"...))
}

// SignRoster adds this operator's signatures to the version after previous, as far as she is a keeper. With the file
// of a key, it signs as that key's keeper.
func (c *Conn) SignRoster(ctx context.Context, previous, v *Roster, file string) (*Roster, error) {
	var keepers []sshsig.Key
	var missing error
	name, before := c.Login().Operator, v
	add := func(wanted []sshsig.Key) error {
		signature, err := c.signPersonally(ctx, wanted, file, roster.KeeperSpace, v.Text)
		if err == nil {
			v, err = v.With(signature)
		}
		return err
	}
	for _, r := range v.ListJudges(previous) {
		keepers = append(keepers, r.KeysOf(r.Keepers...)...)
		if file != "" || !slices.Contains(r.Keepers, name) || v.SignedBy(r)[name] != nil {
			continue
		}
		if missing = add(r.KeysOf(name)); missing != nil && call.CodeOf(missing) != call.Denied {
			return nil, missing
		}
	}
	if file != "" {
		missing = add(keepers)
	}
	if v != nil && v != before { // A keeper who replaces a lost key has only the new one.
		return v, nil
	}
	return v, missing
}

// findOwnRoster returns nil unless this operator is one of a roster's people.
func (c *Conn) findOwnRoster(ctx context.Context) (*Roster, error) {
	if c.context == nil {
		return nil, nil
	}
	v, err := c.Roster(ctx)
	if v == nil || !v.Has(c.context.Operator) {
		return nil, err
	}
	return v, c.checkBelievedSchemas()
}

// SignsPersonally reports whether this operator is one of a roster's people.
func (c *Conn) SignsPersonally(ctx context.Context) (bool, error) {
	v, err := c.findOwnRoster(ctx)
	return v != nil, err
}

// CheckPersonalKey returns an error if this operator is one of a roster's people, and this computer has none of her ssh
// keys. It signs nothing.
func (c *Conn) CheckPersonalKey(ctx context.Context) error {
	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return err
	}
	_, err = c.findSigners(v.KeysOf(c.context.Operator), "")
	return err
}

// signStatement completes a statement about some signed bytes, which a right lacks. right may be nil.
func (c *Conn) signStatement(
	ctx context.Context, v *Roster, s roster.Statement, body []byte, right *roster.Evidence,
) (*roster.Evidence, error) {
	if err := consent.CheckSignature(ctx); err != nil {
		return nil, err
	}
	if s.Fleet, s.Serial, s.Author = v.Fleet, v.Serial, c.context.Operator; body != nil {
		s.Key, s.Body = pki.FingerprintOf(c.context.certificate().Leaf), roster.DigestOf(body)
	}
	if s.Kind == roster.Rules || s.Kind == roster.Schedule {
		c.noteOlderKey(v.KeysOf(s.Author))
	}
	signature, err := c.signPersonally(ctx, v.KeysOf(s.Author), "", roster.AuthorSpace, s.Encode())
	if err != nil {
		return nil, err
	}
	return roster.NewEvidence(&fleetpb.Evidence{
		Statement: s.Encode(), Signature: signature, Right: roster.Claim{Evidence: right}.Keep(),
	})
}

// SignRules returns the evidence for the body of apipb.SignedRules. It is nil for an operator outside a roster.
func (c *Conn) SignRules(ctx context.Context, body []byte) ([]byte, error) {
	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return nil, err
	}
	e, err := c.signStatement(ctx, v, roster.Statement{Kind: roster.Rules}, body, nil)
	return roster.Claim{Evidence: e}.Keep(), err
}

// settleComment returns a comment that no overlord's cleaning changes, since machines compare it with the signed one.
func settleComment(comment string) string {
	for range 4 {
		comment = truncate.Line(mask.Text(comment), call.MaxComment)
	}
	return comment
}
