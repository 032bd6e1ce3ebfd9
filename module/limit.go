package module

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"unicode/utf8"
)

// Limit is a bounded buffer. It keeps the first bytes written and only counts the rest, so memory does not
// grow with output. It is not safe for concurrent use. Write never fails.
type Limit struct {
	// Max limits the size of the kept bytes as a JSON string, without the quotes; a control character
	// takes six bytes. Data that is not UTF-8 should be written as base64, which takes at most Max*4/3+4.
	Max int

	kept []byte
	cost int
	full bool
	cut  uint64
	sum  hash.Hash // It is nil until something is cut.
}

// Write keeps what fits.
func (l *Limit) Write(p []byte) (int, error) {
	n := 0
	for !l.full && n < len(p) {
		c := jsonCost(p[n])
		if l.cost+c > l.Max {
			l.full = true
			break
		}
		l.cost += c
		n++
	}
	l.kept = append(l.kept, p[:n]...)
	l.cut += uint64(len(p) - n)
	if l.full {
		if l.sum == nil {
			l.sum = sha256.New()
			l.sum.Write(l.kept)
		}
		l.sum.Write(p[n:])
	}
	return len(p), nil
}

// WholeSum returns the SHA-256 of all written bytes in hex, or "" if none was cut.
func (l *Limit) WholeSum() string {
	if l.sum == nil {
		return ""
	}
	return hex.EncodeToString(l.sum.Sum(nil))
}

// jsonCost is an upper bound on the bytes that encoding/json writes for one byte of valid UTF-8.
func jsonCost(c byte) int {
	switch {
	case c == '\n' || c == '\r' || c == '\t' || c == '"' || c == '\\':
		return 2
	case c < 0x20 || c == 0xe2: // U+2028 and U+2029, e2 80 a8 and e2 80 a9, become \u2028
		return 6
	}
	return 1
}

// Bytes returns the kept bytes, which l owns. After a cut, it omits a partial character at the end.
func (l *Limit) Bytes() []byte {
	return l.kept[:len(l.kept)-l.partialRuneLen()]
}

// Cut returns the number of written bytes that are not in Bytes.
func (l *Limit) Cut() uint64 { return l.cut + uint64(l.partialRuneLen()) }

// partialRuneLen returns the length of a partial character at the cut.
func (l *Limit) partialRuneLen() int {
	if l.cut == 0 {
		return 0
	}
	for n := 1; n < utf8.UTFMax && n <= len(l.kept); n++ {
		if c := l.kept[len(l.kept)-n]; utf8.RuneStart(c) {
			if c >= utf8.RuneSelf && !utf8.FullRune(l.kept[len(l.kept)-n:]) {
				return n
			}
			break
		}
	}
	return 0
}
