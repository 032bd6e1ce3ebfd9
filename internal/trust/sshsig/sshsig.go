// Package sshsig makes and verifies the signatures of ssh-keygen -Y. OpenSSH's PROTOCOL.sshsig has their format.
package sshsig

import (
	"bytes"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"sync"

	"golang.org/x/crypto/ssh"
)

// Max is the size of the largest signature in bytes. One by RSA with 8,192 bits fits.
const Max = 2400

const (
	magic     = "SSHSIG"
	blockType = "SSH SIGNATURE"
	// ed25519Head stands before the 32 bytes of such a key.
	ed25519Head = "\x00\x00\x00\x0bssh-ed25519\x00\x00\x00\x20"
)

// ErrSignature is wrapped by every error about a signature.
var ErrSignature = errors.New("bad ssh signature")

// Key is a public key in the wire format of ssh. Equal keys are equal strings.
type Key string

// ParseKey reads a line such as that of id_ed25519.pub.
func ParseKey(line string) (Key, error) {
	if strings.Contains(line, "PRIVATE KEY") {
		return "", errors.New("this is a private key; specify the file that ends in .pub")
	}
	if strings.Count(line, " AAAA") > 1 { // Every key begins so. The second one would pass as a comment.
		return "", errors.New("this entry contains several keys; put each key in its own list entry, with the same " +
			"indentation")
	}
	if key, ok := parseEd25519(line); ok {
		return key, nil
	}
	words := strings.Fields(line)
	errShape := errors.New("expected a public ssh key without options, such as ssh-ed25519 AAAA…")
	if len(words) < 2 || len(words[1]) > Max || strings.Contains(strings.TrimSpace(line), "\n") {
		return "", errShape
	}
	wire, notBase64 := base64.StdEncoding.DecodeString(words[1])
	public, err := ssh.ParsePublicKey(wire)
	if notBase64 != nil || err != nil || public.Type() != words[0] {
		return "", errShape
	}
	return Key(public.Marshal()), checkStrength(public)
}

// parseEd25519 is a shortcut for the usual line. Each machine reads hundreds of them for each version of a roster, and
// package ssh uses reflection.
func parseEd25519(line string) (Key, bool) {
	var wire [len(ed25519Head) + 32]byte
	rest, hasType := strings.CutPrefix(line, ssh.KeyAlgoED25519+" ")
	encoded, comment, _ := strings.Cut(rest, " ")
	if !hasType || len(encoded) != len(wire)/3*4 || strings.Contains(comment, "\n") {
		return "", false
	}
	n, err := base64.StdEncoding.Decode(wire[:], []byte(encoded))
	return Key(wire[:]), err == nil && n == len(wire) && bytes.HasPrefix(wire[:], []byte(ed25519Head))
}

func checkStrength(public ssh.PublicKey) error {
	switch public.Type() {
	case ssh.KeyAlgoED25519, ssh.KeyAlgoSKED25519, ssh.KeyAlgoSKECDSA256,
		ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521:
		return nil
	case ssh.KeyAlgoRSA:
		if bits := public.(ssh.CryptoPublicKey).CryptoPublicKey().(*rsa.PublicKey).N.BitLen(); bits < 2048 || bits > 8192 {
			return fmt.Errorf("an RSA key needs 2048 to 8192 bits, not %d", bits)
		}
		return nil
	}
	return fmt.Errorf("keys of type %s are not supported; create a key with: ssh-keygen -t ed25519", public.Type())
}

// String reverses ParseKey.
func (k Key) String() string {
	var head struct {
		Type string
		Rest []byte `ssh:"rest"`
	}
	_ = ssh.Unmarshal([]byte(k), &head) // ParseKey has checked it.
	return head.Type + " " + base64.StdEncoding.EncodeToString([]byte(k))
}

// Fingerprint returns what ssh-add -l shows.
func (k Key) Fingerprint() string {
	sum := sha256.Sum256([]byte(k))
	return "SHA256:" + base64.RawStdEncoding.EncodeToString(sum[:])
}

// envelope is a signature behind its magic.
type envelope struct {
	Version                        uint32
	Key, Namespace, Reserved, Hash string
	Signature                      []byte
}

// Message is a text that is hashed only once, however many signatures it has. It is safe for concurrent use.
type Message struct{ SHA256, SHA512 func() string }

// NewMessage keeps text, which must not change.
func NewMessage(text []byte) *Message {
	return &Message{
		SHA256: sync.OnceValue(func() string { sum := sha256.Sum256(text); return string(sum[:]) }),
		SHA512: sync.OnceValue(func() string { sum := sha512.Sum512(text); return string(sum[:]) }),
	}
}

// encodeSigned returns the bytes that the key signs.
func (e *envelope) encodeSigned(m *Message) []byte {
	sum := m.SHA512
	if e.Hash == "sha256" {
		sum = m.SHA256
	}
	fields := struct{ Namespace, Reserved, Hash, Sum string }{e.Namespace, "", e.Hash, sum()}
	return append([]byte(magic), ssh.Marshal(fields)...)
}

// Verify is Message.Verify for a text with one signature.
func Verify(signature []byte, namespace string, text []byte) (Key, error) {
	return NewMessage(text).Verify(signature, namespace)
}

// Verify returns the key that has signed the message in a namespace. A FIDO2 key must have been touched.
func (m *Message) Verify(signature []byte, namespace string) (Key, error) {
	var e envelope
	var inner ssh.Signature
	body, hasMagic := bytes.CutPrefix(signature, []byte(magic))
	if !hasMagic || len(signature) > Max || ssh.Unmarshal(body, &e) != nil || e.Version != 1 || e.Reserved != "" ||
		e.Hash != "sha256" && e.Hash != "sha512" || ssh.Unmarshal(e.Signature, &inner) != nil {
		return "", fmt.Errorf("%w: it is not in the format of ssh-keygen -Y sign", ErrSignature)
	}
	public, err := ssh.ParsePublicKey([]byte(e.Key))
	switch {
	case err != nil || checkStrength(public) != nil || inner.Format == ssh.KeyAlgoRSA:
		return "", fmt.Errorf("%w: its key or hash algorithm is not allowed", ErrSignature)
	case e.Namespace != namespace:
		return "", fmt.Errorf("%w: its namespace is %.40q, not %s", ErrSignature, e.Namespace, namespace)
	}
	if err := public.Verify(e.encodeSigned(m), &inner); err != nil {
		return "", fmt.Errorf("%w: it was made for different content, or the security key was not touched",
			ErrSignature)
	}
	return Key(public.Marshal()), nil
}

// Armour returns a signature as the file that ssh-keygen reads.
func Armour(signature []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: signature})
}

// Unarmour reverses Armour.
func Unarmour(file []byte) ([]byte, error) {
	if block, _ := pem.Decode(file); block != nil && block.Type == blockType {
		return block.Bytes, nil
	}
	return nil, fmt.Errorf("%w: the file was not created by ssh-keygen -Y sign", ErrSignature)
}
