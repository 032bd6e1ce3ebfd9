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
	words := strings.Fields(line)
	if strings.Contains(line, "PRIVATE KEY") {
		return "", errors.New("this is a private key; give the file that ends in .pub")
	}
	errShape := errors.New("wants a public ssh key without options, such as ssh-ed25519 AAAA…")
	if len(words) < 2 || len(words[1]) > Max || strings.Contains(strings.TrimSpace(line), "\n") {
		return "", errShape
	}
	wire, notBase64 := base64.StdEncoding.DecodeString(words[1])
	// Each machine reads hundreds of these for each version, and package ssh uses reflection.
	if key, ok := bytes.CutPrefix(wire, []byte(ed25519Head)); ok && len(key) == 32 && notBase64 == nil &&
		words[0] == ssh.KeyAlgoED25519 {
		return Key(wire), nil
	}
	public, err := ssh.ParsePublicKey(wire)
	if notBase64 != nil || err != nil || public.Type() != words[0] {
		return "", errShape
	}
	return Key(public.Marshal()), checkStrength(public)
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
	return fmt.Errorf("a key of the type %s cannot sign here; make one with: ssh-keygen -t ed25519", public.Type())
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

// encodeSigned returns the bytes that the key signs.
func (e *envelope) encodeSigned(message []byte) []byte {
	h := sha512.New()
	if e.Hash == "sha256" {
		h = sha256.New()
	}
	h.Write(message)
	fields := struct{ Namespace, Reserved, Hash, Sum string }{e.Namespace, "", e.Hash, string(h.Sum(nil))}
	return append([]byte(magic), ssh.Marshal(fields)...)
}

// Verify returns the key that has signed a message in a namespace. A FIDO2 key must have been touched.
func Verify(signature []byte, namespace string, message []byte) (Key, error) {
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
		return "", fmt.Errorf("%w: its key or its hash is not allowed", ErrSignature)
	case e.Namespace != namespace:
		return "", fmt.Errorf("%w: its namespace is %.40q, not %s", ErrSignature, e.Namespace, namespace)
	}
	if err := public.Verify(e.encodeSigned(message), &inner); err != nil {
		return "", fmt.Errorf("%w: it is for another text, or its token was not touched", ErrSignature)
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
	return nil, fmt.Errorf("%w: the file is not from ssh-keygen -Y sign", ErrSignature)
}
