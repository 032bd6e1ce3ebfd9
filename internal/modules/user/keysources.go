package user

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"dominion/call"
	"dominion/internal/sys/process"
	"dominion/module"
)

// keyCommand is an AuthorizedKeysCommand.
type keyCommand struct {
	line  string
	users []string // users has each AuthorizedKeysCommandUser that may apply.
}

// addOtherSources adds the sources of a server that no method can change.
func (r *keyring) addOtherSources(s server, answer sshdSettings) {
	for _, line := range s.listValues(answer, keywordCommand) {
		r.commands = append(r.commands, keyCommand{line: line, users: s.listValues(answer, keywordCommandUser)})
	}
	for _, file := range splitWords(s.listValues(answer, keywordAuthorities)...) {
		if text, err := readAsSSHD(file); len(text) > 0 || err != nil && !errors.Is(err, syscall.ENOENT) {
			r.authorities = append(r.authorities, file)
		}
	}

	revocations := answer[keywordRevoked]
	if s.config.dependsOnConnection[keywordRevoked] || revocations == "none" {
		revocations = ""
	}
	r.revocations = append(r.revocations, revocations)
}

func (r *keyring) describeOtherSources() (sources []string) {
	for _, c := range r.commands {
		sources = append(sources, valid("AuthorizedKeysCommand "+c.line))
	}
	for _, file := range r.authorities {
		sources = append(sources, valid("TrustedUserCAKeys "+file))
	}
	return sources
}

// hasKey reports whether a text in the format of authorized_keys has a key for which match is true.
func hasKey(text []byte, match func(key) bool) bool {
	for line := range bytes.Lines(text) {
		if k, err := parseKeyLine(line); err == nil && match(k) {
			return true
		}
	}
	return false
}

func (k key) isAuthority() bool {
	return slices.Contains(strings.Split(strings.ToLower(k.options), ","), "cert-authority")
}

// removedKey is a key that is no longer in an account's files.
type removedKey struct {
	key   // key is zero if the caller has given only the fingerprint.
	print string
}

func (k removedKey) matches(other key) bool { return other.fingerprint() == k.print }

// confirmRemoval returns an error if sshd accepts the key all the same, or, unless allowsUnverified, if it may.
func (m machine) confirmRemoval(
	ctx context.Context, env *module.Env, r *keyring, k removedKey, allowsUnverified bool,
) error {
	revokesKey := func(file string) bool { return isRevoked(ctx, env, file, k) }
	lacksKey := func(value string) bool { // The newest OpenSSH prints several files on one line.
		return !slices.ContainsFunc(append(strings.Fields(value), value), revokesKey)
	}
	if len(r.revocations) > 0 && !slices.ContainsFunc(r.revocations, lacksKey) {
		return nil
	}

	var doubt error
	authorities := slices.Clone(r.authorities)
	for _, path := range r.paths {
		if hasKey(r.texts[path], key.isAuthority) {
			authorities = append(authorities, path)
		}
	}
	for _, c := range r.commands {
		text, err := m.runKeyCommand(ctx, env, r, c, k)
		if hasKey(text, k.matches) {
			return call.Errorf(call.Failed, "the key still works, because sshd gets it from AuthorizedKeysCommand %s; "+
				"remove it from the source of that command", c.line)
		}
		if hasKey(text, key.isAuthority) {
			authorities = append(authorities, "the output of "+c.line)
		}
		if err != nil {
			doubt = fmt.Errorf("AuthorizedKeysCommand %s gave no answer: %s; fix that", c.line, call.DetailOf(err))
		}
	}
	if len(authorities) > 0 {
		doubt = fmt.Errorf("it may have a certificate from an authority in %s; add it to sshd's RevokedKeys",
			authorities[0])
	}

	if doubt == nil || allowsUnverified {
		return context.Cause(ctx)
	}
	return call.Errorf(call.Failed, "the key may still work, because %v, or accept the risk with "+
		"allow_unverified=true", doubt)
}

// isRevoked reports whether a file of RevokedKeys has a key. The file is a list of keys, or a KRL of ssh-keygen(1).
func isRevoked(ctx context.Context, env *module.Env, file string, k removedKey) bool {
	text, _ := readAsSSHD(file) // A file that cannot be read proves nothing.
	if !bytes.HasPrefix(text, []byte("SSHKRL\n")) {
		return hasKey(text, k.matches)
	}
	keygen, err := process.Find("ssh-keygen")
	if err != nil {
		return false
	}
	c := process.Tool(env, keygen, "-Q", "-f", file, "/dev/stdin")
	c.Stdin = []byte(k.kind + " " + k.blob + "\n")
	answer, _ := process.System.Output(ctx, c) // It fails for a revoked key.
	return bytes.HasSuffix(answer, []byte(": REVOKED\n"))
}

// runKeyCommand runs a command as sshd would when a client offers the key.
func (m machine) runKeyCommand(
	ctx context.Context, env *module.Env, r *keyring, c keyCommand, k removedKey,
) ([]byte, error) {
	args := splitWords(c.line)
	tokens := strings.ReplaceAll(c.line, "%%", "")
	needsKey := strings.Contains(tokens, "%k") || strings.Contains(tokens, "%t")
	dependsOnConnection := len(c.users) != 1 || strings.Contains(tokens, "%C") || strings.Contains(tokens, "%D")
	switch {
	case len(args) == 0 || dependsOnConnection:
		return nil, errors.New("its user or its arguments depend on the connection")
	case needsKey && k.blob == "":
		return nil, errors.New("it needs the whole key in place of the fingerprint")
	case len(args) == 1:
		args = append(args, "%u")
	}
	expander := newExpander(r.user, "%f", k.print, "%k", k.blob, "%t", dataType(k.kind))
	for i := 1; i < len(args); i++ {
		args[i] = expander.Replace(args[i])
	}

	program, err := filepath.EvalSymlinks(args[0])
	if err == nil {
		_, err = process.SafeFile(program)
	}
	if err != nil {
		return nil, err
	}
	runner, err := m.LookUpUser(ctx, env, expander.Replace(strings.Trim(c.users[0], `"`)))
	if err != nil {
		return nil, err
	}
	gids, err := listGIDs(ctx, env, runner)
	if err != nil {
		return nil, err
	}

	command := process.Tool(env, args[0], args[1:]...)
	command.Env = process.Environment("USER="+runner.Name, "LOGNAME="+runner.Name, "HOME="+runner.Home)
	command.Credential = &syscall.Credential{Uid: runner.UID, Gid: runner.GID, Groups: gids}
	return process.System.Output(ctx, command)
}
