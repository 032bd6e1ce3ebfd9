// Package sshagent signs with a key that stays in ssh-agent, and so in whatever hardware the agent uses.
package sshagent

import (
	"bytes"
	"crypto"
	"encoding/asn1"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

const (
	// MaxKeyFile is the size of the largest file with a public key, in bytes.
	MaxKeyFile = 64 << 10

	listTime = 10 * time.Second
	signTime = time.Minute // The agent may ask for a PIN or a touch.

	// OtherAgentAdvice is for the user of an agent that only ssh finds, such as that of a password manager.
	OtherAgentAdvice = "if ~/.ssh/config names your agent in IdentityAgent, set SSH_AUTH_SOCK to that socket"
)

// ErrKey is wrapped by every error of ParseKey.
var ErrKey = errors.New("a login needs one public ssh key of the type " + ssh.KeyAlgoECDSA256)

// Key is a crypto.MessageSigner on P-256. It is safe for concurrent use.
type Key struct{ public ssh.PublicKey }

// ParseKey reads a file such as id_ecdsa.pub.
func ParseKey(text []byte) (*Key, error) {
	public, _, _, rest, err := ssh.ParseAuthorizedKey(text)
	_, _, _, _, noSecond := ssh.ParseAuthorizedKey(rest) //nolint:dogsled,nolintlint // Only its presence matters.
	switch {
	case bytes.Contains(text, []byte("PRIVATE KEY")):
		return nil, fmt.Errorf("%w, but this is a private key; specify the file that ends in .pub", ErrKey)
	case err != nil || noSecond == nil:
		return nil, fmt.Errorf("%w; save one line from the output of: ssh-add -L", ErrKey)
	case public.Type() != ssh.KeyAlgoECDSA256:
		return nil, fmt.Errorf("%w, not %s; create one with: ssh-keygen -t ecdsa", ErrKey, public.Type())
	}
	return &Key{public}, nil
}

// Marshal reverses ParseKey.
func (k *Key) Marshal() []byte { return ssh.MarshalAuthorizedKey(k.public) }

// Public implements crypto.Signer.
func (k *Key) Public() crypto.PublicKey { return k.public.(ssh.CryptoPublicKey).CryptoPublicKey() }

// Sign always fails, since an agent computes the digest itself. Use crypto.SignMessage.
func (*Key) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	return nil, errors.New("a key in ssh-agent can sign only whole messages, not digests")
}

// SignMessage implements crypto.MessageSigner. The signature is in ASN.1.
func (k *Key) SignMessage(_ io.Reader, message []byte, opts crypto.SignerOpts) ([]byte, error) {
	if opts.HashFunc() != crypto.SHA256 {
		return nil, fmt.Errorf("a key in ssh-agent cannot sign with %v", opts.HashFunc())
	}
	var numbers struct{ R, S *big.Int }
	err := withAgent(signTime, func(a agent.ExtendedAgent) error {
		signature, err := a.Sign(k.public, message)
		if err != nil {
			return fmt.Errorf("ssh-agent could not sign with %s (%v); is the security key plugged in and unlocked?",
				ssh.FingerprintSHA256(k.public), err)
		}
		return errors.Join(k.public.Verify(message, signature), ssh.Unmarshal(signature.Blob, &numbers))
	})
	if err != nil {
		return nil, err
	}
	return asn1.Marshal(numbers)
}

// CheckLoaded returns an error unless the agent has the key. TLS would report that as a broken connection.
func (k *Key) CheckLoaded() error {
	return withAgent(listTime, func(a agent.ExtendedAgent) error {
		keys, err := a.List()
		if err != nil {
			return fmt.Errorf("cannot list the keys in ssh-agent: %w", err)
		}
		if !slices.ContainsFunc(keys, func(have *agent.Key) bool { return bytes.Equal(have.Blob, k.public.Marshal()) }) {
			return fmt.Errorf("ssh-agent does not have the key %s, or is locked; %s; see: ssh-add -l",
				ssh.FingerprintSHA256(k.public), OtherAgentAdvice)
		}
		return nil
	})
}

// withAgent connects anew each time, so that a long command outlasts a restart of the agent.
func withAgent(limit time.Duration, use func(agent.ExtendedAgent) error) error {
	socket := os.Getenv("SSH_AUTH_SOCK")
	if socket == "" {
		return errors.New("the key is in ssh-agent, but SSH_AUTH_SOCK is not set; " + OtherAgentAdvice +
			"; otherwise start one, and run: ssh-add")
	}
	conn, err := (&net.Dialer{Timeout: limit}).Dial("unix", socket)
	if err != nil {
		return fmt.Errorf("the key is in ssh-agent, which does not answer at SSH_AUTH_SOCK: %v; %s", err,
			OtherAgentAdvice)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	return use(agent.NewClient(conn))
}
