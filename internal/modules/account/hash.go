package account

import (
	"bytes"
	"crypto/rand"
	"crypto/sha512"
	"strings"

	"dominion/call"
)

const (
	cryptDigits = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	hashRounds  = 5000 // the default, which the hash omits
	maxPassword = 512  // bytes; the limit of PAM
)

// HashPassword hashes a password with a new salt by the SHA-512 method of crypt(5), which every Linux
// machine supports. The error is a *call.Error with code Invalid and does not contain the password.
func HashPassword(password string) (string, error) {
	if password == "" || len(password) > maxPassword || strings.ContainsAny(password, "\x00\n") {
		return "", call.Errorf(call.Invalid, "the password must be 1 to %d bytes long, and must not contain a "+
			"newline or a NUL byte", maxPassword)
	}
	salt := make([]byte, 16)
	_, _ = rand.Read(salt) // never fails
	for i, b := range salt {
		salt[i] = cryptDigits[b%64]
	}
	return sha512Crypt([]byte(password), salt), nil
}

// sha512Crypt implements "Unix crypt using SHA-256 and SHA-512" by U. Drepper. The digests have the same
// names as there.
func sha512Crypt(key, salt []byte) string {
	b := sum(key, salt, key)
	a := sha512.New()
	a.Write(key)
	a.Write(salt)
	a.Write(fill(b, len(key)))
	for n := len(key); n > 0; n >>= 1 {
		if n&1 == 1 {
			a.Write(b)
		} else {
			a.Write(key)
		}
	}
	last := a.Sum(nil)
	p := fill(sum(bytes.Repeat(key, len(key))), len(key))
	s := fill(sum(bytes.Repeat(salt, 16+int(last[0]))), len(salt))
	for i := range hashRounds {
		parts := [][]byte{last, nil, nil, p}
		if i%2 == 1 {
			parts[0], parts[3] = p, last
		}
		if i%3 != 0 {
			parts[1] = s
		}
		if i%7 != 0 {
			parts[2] = p
		}
		last = sum(parts...)
	}
	return "$6$" + string(salt) + "$" + cryptText(last)
}

func sum(parts ...[]byte) []byte {
	h := sha512.New()
	for _, p := range parts {
		h.Write(p)
	}
	return h.Sum(nil)
}

// fill repeats a digest to a length of n bytes.
func fill(digest []byte, n int) []byte {
	return bytes.Repeat(digest, n/len(digest)+1)[:n]
}

// cryptText encodes a digest in crypt's base 64, three bytes at a time. The first group is bytes 0, 21 and
// 42. Each later group takes the three next bytes, in rotated order.
func cryptText(d []byte) string {
	var out strings.Builder
	digits := func(v uint, n int) {
		for ; n > 0; n-- {
			out.WriteByte(cryptDigits[v&63])
			v >>= 6
		}
	}
	x, y, z := 0, 21, 42
	for range 21 {
		digits(uint(d[x])<<16|uint(d[y])<<8|uint(d[z]), 4)
		x, y, z = y+1, z+1, x+1
	}
	digits(uint(d[63]), 2)
	return out.String()
}
