package call

import (
	"bytes"
	"crypto/rand"
)

// privateMark ends the salt of a private order. The order's digest covers the salt, so nobody
// but the operator can make an order private.
const privateMark = "priv"

// NewSalt returns the salt of an order. No log shows the arguments of a private order.
func NewSalt(private bool) []byte {
	salt := make([]byte, SaltSize)
	rand.Read(salt) // never fails (crypto/rand since Go 1.24)
	if private {
		copy(salt[SaltSize-len(privateMark):], privateMark)
	} else if Private(salt) {
		salt[SaltSize-1]++
	}
	return salt
}

// Private reports whether a salt belongs to a private order.
func Private(salt []byte) bool { return bytes.HasSuffix(salt, []byte(privateMark)) }
