package user

import (
	"cmp"
	"context"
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
	"dominion/internal/sys/place"
	"dominion/module"
)

const (
	maxKeysFile = 1 << 20 // bytes of authorized_keys
	maxKeyFiles = 64      // of one account

	defaultKeyFiles = ".ssh/authorized_keys .ssh/authorized_keys2"
)

// keyring has all sources from which sshd gets the keys of an account.
type keyring struct {
	user    account.User
	sshd    sshdSettings // sshd is the answer of the usual server, or nil.
	doubt   error        // doubt says why sshd may have further sources.
	warning string
	paths   []string
	usual   []string          // usual has those paths that the usual server reads for an ordinary connection.
	shared  []string          // shared has those paths that do not depend on the account.
	main    string            // main is the path that gets new keys. It is empty if none is suitable.
	texts   map[string][]byte // texts has the content for each path, after readFiles.

	commands    []keyCommand
	authorities []string // authorities has the files of TrustedUserCAKeys.
	revocations []string // revocations has each server's RevokedKeys, or "" unless one file covers all connections.
}

// findKeyring asks each server about an account, and adds what its configuration has for other connections.
func (m machine) findKeyring(ctx context.Context, env *module.Env, name string) (*keyring, error) {
	u, err := m.LookUpUser(ctx, env, name)
	if err != nil {
		return nil, err
	}
	r := &keyring{user: u, texts: map[string][]byte{}}

	var patterns []string
	for i, s := range m.findServers() {
		answer, err := s.ask(ctx, env, u)
		if i == 0 {
			r.sshd = answer
		}
		files := splitWords(s.listValues(answer, keywordFiles)...)
		patterns = append(patterns, files...)
		r.addOtherSources(s, answer)

		namesOthers := slices.ContainsFunc(files, func(pattern string) bool {
			return !slices.Contains(strings.Fields(defaultKeyFiles), strings.TrimPrefix(pattern, "%h/"))
		})
		if err != nil && (namesOthers || s.readErr != nil) {
			r.doubt = call.Errorf(call.Failed, "sshd's configuration may specify other authorized_keys files, and %v",
				err)
		} else if err != nil {
			r.warning = "only the default authorized_keys files were used, because " + err.Error()
		}
	}

	if err := m.addKeyFiles(r, strings.Fields(cmp.Or(r.sshd[keywordFiles], defaultKeyFiles))); err != nil {
		return r, err
	}
	r.usual = slices.Clone(r.paths)
	main := r.main
	err = m.addKeyFiles(r, patterns)
	r.doubt = cmp.Or(r.doubt, err)
	r.main = main

	if r.sshd["strictmodes"] == "yes" { // A block may be for another account, whose file sshd ignores for this one.
		r.paths = slices.DeleteFunc(r.paths, func(path string) bool {
			return !slices.Contains(r.usual, path) && m.isForeign(path, r.user.UID) && m.isForeign(path, 0)
		})
	}
	return r, nil
}

// addReadableDefaults adds the default files, which a running sshd still reads until it has reloaded a new
// configuration. They are probably unused, so one that cannot be read is no reason to fail.
func (m machine) addReadableDefaults(r *keyring) {
	for name := range strings.FieldsSeq(defaultKeyFiles) {
		path := filepath.Join(m.ssh(r.user), filepath.Base(name))
		if slices.Contains(r.paths, path) {
			continue
		}
		if _, err := readKeys(r.user, path); err == nil {
			r.paths = append(r.paths, path)
		}
	}
}

// newExpander replaces sshd's tokens for an account, and those in the pairs of more.
func newExpander(u account.User, more ...string) *strings.Replacer {
	return strings.NewReplacer(append(more, "%%", "%", "%h", u.Home, "%u", u.Name, "%U", fmt.Sprint(u.UID))...)
}

// addKeyFiles expands values of AuthorizedKeysFile.
func (m machine) addKeyFiles(r *keyring, patterns []string) error {
	u := r.user
	tokens := newExpander(u)
	for _, pattern := range patterns {
		if pattern == "none" {
			continue
		}
		path := tokens.Replace(pattern)
		if !filepath.IsAbs(path) {
			path = filepath.Join(u.Home, path)
		}
		isOwn := isInHome(u, path) || strings.Contains(strings.ToLower(pattern), "%u")
		path = filepath.Join("/", m.Root, path)

		matches := []string{path}
		if strings.ContainsAny(pattern, "*?[") { // OpenSSH 10 expands wildcards.
			matches, _ = filepath.Glob(path)
		} else if isOwn && (r.main == "" || path == m.ssh(u)+"/authorized_keys") {
			r.main = path
		}
		matches = slices.DeleteFunc(matches, func(match string) bool { return slices.Contains(r.paths, match) })
		if len(r.paths)+len(matches) > maxKeyFiles {
			return call.Errorf(call.Failed, "%s has more than %d authorized_keys files", u.Name, maxKeyFiles)
		}
		r.paths = append(r.paths, matches...)
		if !isOwn {
			r.shared = append(r.shared, matches...)
		}
	}
	return nil
}

// ListKeyFiles returns the paths that a change of a user's keys locks. An unknown user has none.
func ListKeyFiles(ctx context.Context, name string) []string {
	r, err := here.findKeyring(ctx, new(module.Env), name)
	if err != nil {
		return nil
	}
	here.addReadableDefaults(r)
	return r.paths
}

// isInHome reports whether a path is below an account's home. Many system accounts share "/", so it is only root's.
func isInHome(u account.User, path string) bool {
	return strings.HasPrefix(filepath.Clean(path), filepath.Join("/", u.Home)+"/") || u.Home == "/" && u.UID == 0
}

// ssh returns the path of a user's .ssh directory.
func (m machine) ssh(u account.User) string {
	return filepath.Join("/", m.Root, u.Home, ".ssh")
}

// readFiles fills texts with the files that it can read, and returns the first error. It skips links to the main file,
// as authorized_keys2 often is one.
func (r *keyring) readFiles() (failure error) {
	if _, err := readKeys(r.user, r.main); err == nil {
		main, _ := filepath.EvalSymlinks(r.main)
		r.paths = slices.DeleteFunc(r.paths, func(path string) bool {
			target, err := filepath.EvalSymlinks(path)
			return err == nil && target == main && path != r.main
		})
	}

	for _, path := range r.paths {
		text, err := readKeys(r.user, path)
		if err == nil {
			r.texts[path] = text
		} else if !errors.Is(err, fs.ErrNotExist) {
			failure = cmp.Or(failure, fmt.Errorf("keys of %s: %w", r.user.Name, err))
		}
	}
	return failure
}

func readKeys(u account.User, path string) ([]byte, error) {
	p, err := place.Follow(path)
	if err != nil {
		return nil, err
	}
	defer p.Close()
	f, info, err := p.File(os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if uid := owner(info); uid != u.UID && uid != 0 {
		return nil, call.Errorf(call.Failed, "%s belongs to uid %d, which is neither the user nor root", path, uid)
	}

	text, err := io.ReadAll(io.LimitReader(f, maxKeysFile+1))
	if len(text) > maxKeysFile {
		return nil, call.Errorf(call.Failed, "%s is larger than %d bytes", path, maxKeysFile)
	}
	return text, err
}

func owner(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }

// writeKeys atomically replaces a file of keys, which keeps its owner and mode. A new file belongs to the account only
// if its directory does, since root keeps the keys of a restricted account out of that account's reach.
func (m machine) writeKeys(u account.User, path string, text []byte) error {
	if err := makeKeyDirectory(u, filepath.Dir(path), isInHome(u, strings.TrimPrefix(path, m.Root))); err != nil {
		return err
	}
	p, err := place.Follow(path)
	if err != nil {
		return err
	}
	defer p.Close()
	dir, err := p.Dir.Stat(".")
	if err != nil {
		return err
	}
	if uid := owner(dir); uid != u.UID && uid != 0 {
		return call.Errorf(call.Failed, "%s belongs to uid %d, which is neither the user nor root",
			filepath.Dir(path), uid)
	}

	var as place.As
	if _, err := p.Lstat(); err != nil && owner(dir) == u.UID {
		as = place.As{Mode: new(fs.FileMode(0o600)), UID: new(int(u.UID)), GID: new(int(u.GID))}
	}
	d, err := p.Create()
	if err != nil {
		return err
	}
	defer d.Discard()
	if _, err := d.File.Write(text); err != nil {
		return err
	}
	return d.Commit(as)
}

// makeKeyDirectory creates a directory such as ~/.ssh. It changes the owner through a descriptor, because the user
// could swap the directory behind the name.
func makeKeyDirectory(u account.User, path string, isForUser bool) error {
	p, err := place.Open(path)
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
		return fmt.Errorf("%s was replaced after it was created", path)
	}

	if !isForUser {
		return d.Chmod(0o755)
	}
	return d.Chown(int(u.UID), int(u.GID))
}
