package backuparchive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"golang.org/x/crypto/ssh"
)

const maxKeyFile = 1 << 20 // bytes

// isPublicKey tells the text of a public key from the name of a file.
func isPublicKey(text string) bool {
	return strings.HasPrefix(text, "age1") && !strings.ContainsAny(text, "./") || strings.Contains(text, " AAAA")
}

// ParseRecipients reads public keys of age or ssh. Each text is a key, or a file with one key on each line. No error
// quotes a key, since it may be a private one.
func ParseRecipients(texts []string) ([]age.Recipient, error) {
	var all []age.Recipient
	for _, text := range texts {
		lines, source := text, "the key"
		if !isPublicKey(text) && !isPrivateKey(text) {
			b, err := readKeyFile(text)
			if err != nil {
				return nil, err
			}
			lines, source = string(b), text
		}
		if isPrivateKey(lines) {
			return nil, fmt.Errorf("%s is private; specify the public key instead", source)
		}
		before := len(all)
		for line := range strings.Lines(lines) {
			if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
				continue
			}
			r, err := parseRecipient(line)
			if err != nil {
				return nil, fmt.Errorf("%s is not a valid age, ssh-ed25519 or ssh-rsa public key", source)
			}
			all = append(all, r)
		}
		if len(all) == before {
			return nil, fmt.Errorf("%s contains no key", source)
		}
	}
	return all, nil
}

func isPrivateKey(text string) bool {
	return strings.Contains(text, "AGE-SECRET-KEY-") || strings.Contains(text, "PRIVATE KEY-----")
}

func parseRecipient(line string) (age.Recipient, error) {
	if !strings.HasPrefix(line, "age1") {
		return agessh.ParseRecipient(line)
	}
	all, err := age.ParseRecipients(strings.NewReader(line))
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// ReadIdentities reads files with private keys of age or ssh. passphrase is asked for that of a protected ssh key.
func ReadIdentities(files []string, passphrase func(file string) ([]byte, error)) ([]age.Identity, error) {
	var all []age.Identity
	for _, file := range files {
		if isPrivateKey(file) {
			return nil, errors.New("specify the path of the private key file, not the key itself")
		}
		text, err := readKeyFile(file)
		if err != nil {
			return nil, err
		}
		if !bytes.Contains(text, []byte("-----BEGIN")) {
			some, err := age.ParseIdentities(bytes.NewReader(text))
			if err != nil {
				return nil, fmt.Errorf("%s is not a valid age or ssh private key", file)
			}
			all = append(all, some...)
			continue
		}
		id, err := agessh.ParseIdentity(text)
		if locked, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok && locked.PublicKey != nil {
			id, err = agessh.NewEncryptedSSHIdentity(locked.PublicKey, text,
				func() ([]byte, error) { return passphrase(file) })
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		all = append(all, id)
	}
	return all, nil
}

func readKeyFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxKeyFile))
}
