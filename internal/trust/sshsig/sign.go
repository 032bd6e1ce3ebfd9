package sshsig

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"dominion/internal/text/input"
	"dominion/internal/trust/sshagent"
)

// Signer signs with one key of this user.
type Signer struct {
	Key  Key
	File string // It is empty if the key is in ssh-agent.
}

// Find returns a signer for each wanted key that is at hand. It prefers ssh-agent, and then tries the files.
func Find(wanted []Key, files []string) (found []Signer) {
	loaded := sshagent.ListKeys()
	for _, key := range wanted {
		if slices.Contains(loaded, string(key)) {
			found = append(found, Signer{Key: key})
		}
	}
	for _, file := range files {
		if len(found) == len(wanted) {
			break
		}
		file = strings.TrimSuffix(file, ".pub")
		_, missing := os.Stat(file)
		key, err := KeyOf(file)
		isFound := slices.ContainsFunc(found, func(s Signer) bool { return s.Key == key })
		if missing == nil && err == nil && !isFound && slices.Contains(wanted, key) {
			found = append(found, Signer{key, file})
		}
	}
	return found
}

// ReadFile reads a file with keys or a signature, in any usual encoding.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, sshagent.MaxKeyFile+1))
	if err == nil && len(text) > sshagent.MaxKeyFile {
		err = fmt.Errorf("%s is larger than %d KiB", path, sshagent.MaxKeyFile>>10)
	}
	if err != nil {
		return nil, err
	}
	return input.Text(text)
}

// KeyOf returns the public key for either file of a pair.
func KeyOf(path string) (Key, error) {
	text, err := ReadFile(strings.TrimSuffix(path, ".pub") + ".pub")
	if err == nil {
		return ParseKey(string(text))
	}
	if private := readUnlocked(path); private != nil {
		return Key(private.PublicKey().Marshal()), nil
	}
	// OpenSSH's own format has the public key in the clear, also with a passphrase or a token.
	var head struct {
		Cipher, KDF, Options string
		Count                uint32
		Public               string
		Rest                 []byte `ssh:"rest"`
	}
	text, _ = ReadFile(path) // An unreadable file has no block.
	if block, _ := pem.Decode(text); block != nil &&
		ssh.Unmarshal(bytes.TrimPrefix(block.Bytes, []byte("openssh-key-v1\x00")), &head) == nil {
		return ParseKey(Key(head.Public).String())
	}
	return "", err
}

// readUnlocked returns nil unless a file has a private key that needs neither a passphrase nor a token.
func readUnlocked(path string) ssh.Signer {
	text, _ := ReadFile(path) // An unreadable file does not parse.
	private, _ := ssh.ParsePrivateKey(text)
	return private
}

// NeedsTouch reports whether the key is on a FIDO2 token.
func (s Signer) NeedsTouch() bool { return strings.HasPrefix(s.Key.String(), "sk-") }

// NeedsPerson reports whether signing takes a passphrase or a touch.
func (s Signer) NeedsPerson() bool {
	return s.NeedsTouch() || s.File != "" && readUnlocked(s.File) == nil
}

// Sign returns a signature that Verify accepts.
func (s Signer) Sign(ctx context.Context, namespace string, message []byte) (signature []byte, err error) {
	if s.File == "" {
		signature, err = wrap(s.Key, namespace, message, func(data []byte) (*ssh.Signature, error) {
			return sshagent.SignData(ctx, []byte(s.Key), data)
		})
	} else if private := readUnlocked(s.File); private != nil {
		signature, err = SignWith(private, namespace, message)
	} else {
		signature, err = runKeygen(ctx, s.File, namespace, message)
	}
	if err == nil {
		if _, err = Verify(signature, namespace, message); err != nil && s.NeedsTouch() {
			err = fmt.Errorf("%w; keys with no-touch-required are not supported, and entering a PIN requires a "+
				"terminal", err)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("sign with the ssh key %s: %w", s.Key.Fingerprint(), err)
	}
	return signature, nil
}

// SignWith signs with a key in memory.
func SignWith(private ssh.Signer, namespace string, message []byte) ([]byte, error) {
	return wrap(Key(private.PublicKey().Marshal()), namespace, message, func(data []byte) (*ssh.Signature, error) {
		if chooser, ok := private.(ssh.AlgorithmSigner); ok && private.PublicKey().Type() == ssh.KeyAlgoRSA {
			return chooser.SignWithAlgorithm(rand.Reader, data, ssh.KeyAlgoRSASHA512)
		}
		return private.Sign(rand.Reader, data)
	})
}

func wrap(key Key, namespace string, message []byte, sign func([]byte) (*ssh.Signature, error)) ([]byte, error) {
	e := envelope{Version: 1, Key: string(key), Namespace: namespace, Hash: "sha256"}
	inner, err := sign(e.encodeSigned(NewMessage(message)))
	if err != nil {
		return nil, err
	}
	e.Signature = ssh.Marshal(inner)
	return append([]byte(magic), ssh.Marshal(e)...), nil
}

// runKeygen leaves passphrases, PINs and tokens to OpenSSH, which asks on the terminal.
func runKeygen(ctx context.Context, file, namespace string, message []byte) ([]byte, error) {
	var complaint bytes.Buffer
	//nolint:gosec // The file is the user's own, and the value of an option.
	cmd := exec.CommandContext(ctx, "ssh-keygen", "-q", "-Y", "sign", "-n", namespace, "-f", file)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(message), &complaint
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("ssh-keygen: %w: %.300s; without a terminal, first run: ssh-add %s", err,
			strings.Join(strings.Fields(complaint.String()), " "), file)
	}
	return Unarmour(out)
}
