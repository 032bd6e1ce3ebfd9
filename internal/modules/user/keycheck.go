package user

import (
	"crypto/ecdh"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"dominion/internal/text/input"
)

var errCut = errors.New("the key data is truncated or damaged; copy the whole line of the .pub file")

// keyFields is the number of fields after the type in a key's data (RFC 4253, RFC 5656, RFC 8709, and
// OpenSSH's PROTOCOL.u2f).
var keyFields = map[string]int{
	"ssh-rsa": 2, "ssh-dss": 4, "ssh-ed25519": 1, "sk-ssh-ed25519@openssh.com": 2,
	"ecdsa-sha2-nistp256": 2, "ecdsa-sha2-nistp384": 2, "ecdsa-sha2-nistp521": 2, "sk-ecdsa-sha2-nistp256@openssh.com": 3,
}

// parseNewKey parses a text that must hold exactly one key that sshd can use. The error names the line.
func parseNewKey(text string) (key, error) {
	lines, err := input.Text([]byte(text))
	if err != nil {
		return key{}, err
	}
	var found key
	for i, line := range strings.Split(string(lines), "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		k, err := parseKey(line)
		if err != nil {
			return key{}, fmt.Errorf("line %d is not a valid public key: %w", i+1, whyNoKey(line))
		}
		if err := k.check(); err != nil {
			return key{}, fmt.Errorf("line %d is not a valid public key: %w", i+1, err)
		}
		if found.blob != "" || k.hasKeyInComment() {
			return key{}, fmt.Errorf("line %d contains a second key; specify only one key per call", i+1)
		}
		if err := checkOptions(k.options); err != nil {
			return key{}, fmt.Errorf("line %d: %w", i+1, err)
		}
		found = k
	}
	if found.blob == "" {
		return key{}, errors.New("the key is empty; use the line from a .pub file")
	}
	return found, nil
}

// whyNoKey explains a line that parseKey refuses. It never quotes the line, which may be a private key.
func whyNoKey(line string) error {
	switch {
	case line[0] == '#':
		return errors.New("it is a comment; remove it")
	case strings.Contains(line, "PRIVATE KEY") || strings.HasPrefix(line, "PuTTY-User-Key-File"):
		return errors.New("it is the start of a private key; use the line from the .pub file instead")
	case strings.HasPrefix(line, "----"):
		return errors.New("it is the start of a key in a different format; convert the file with ssh-keygen -i")
	case keyFields[strings.Fields(line)[0]] > 0:
		return errCut
	}
	return errKey
}

// hasKeyInComment reports whether two keys were joined into one line.
func (k key) hasKeyInComment() bool {
	for rest := k.comment; rest != ""; _, rest = word(rest) {
		if _, err := parseBare(rest); err == nil {
			return true
		}
	}
	return false
}

// check returns an error if sshd cannot use the key's data. Of a type that is newer than this code, it only
// checks that all fields are whole.
func (k key) check() error {
	data, _ := base64.StdEncoding.DecodeString(k.blob) // parseBare has decoded it
	if strings.Contains(k.kind, "-cert-v") {
		return errors.New("it is a certificate; add the key of its CA with the option cert-authority")
	}
	fields := splitFields(data)
	if len(fields) < 2 {
		return errCut
	}
	kind, fields := string(fields[0]), fields[1:]
	if n, known := keyFields[kind]; known && n != len(fields) {
		return errCut
	}
	whole := true
	switch kind {
	case "ssh-ed25519", "sk-ssh-ed25519@openssh.com":
		whole = len(fields[0]) == 32
	case "ecdsa-sha2-nistp256", "sk-ecdsa-sha2-nistp256@openssh.com":
		whole = onCurve(ecdh.P256(), "nistp256", fields)
	case "ecdsa-sha2-nistp384":
		whole = onCurve(ecdh.P384(), "nistp384", fields)
	case "ecdsa-sha2-nistp521":
		whole = onCurve(ecdh.P521(), "nistp521", fields)
	case "ssh-rsa", "ssh-dss":
		whole = !slices.ContainsFunc(fields, func(n []byte) bool { return len(n) == 0 || n[0] >= 0x80 }) // positive numbers
		if bits := k.countRSABits(); whole && kind == "ssh-rsa" && (bits < 1024 || bits > 16384) {
			return fmt.Errorf("the key has %d bits; sshd accepts only RSA keys of 1024 to 16384 bits", bits)
		}
	}
	if !whole {
		return errCut
	}
	return nil
}

// countRSABits returns 0 for a key of another type.
func (k key) countRSABits() int {
	data, _ := base64.StdEncoding.DecodeString(k.blob) // parseBare has decoded it
	if fields := splitFields(data); len(fields) == 3 && string(fields[0]) == "ssh-rsa" {
		return new(big.Int).SetBytes(fields[2]).BitLen()
	}
	return 0
}

// splitFields splits data into fields that each begin with their length. It returns nil if anything is
// missing or left over.
func splitFields(data []byte) (fields [][]byte) {
	for len(data) > 0 {
		if len(data) < 4 || uint64(binary.BigEndian.Uint32(data)) > uint64(len(data)-4) {
			return nil
		}
		end := 4 + int(binary.BigEndian.Uint32(data))
		fields, data = append(fields, data[4:end]), data[end:]
	}
	return fields
}

// onCurve reports whether the fields are the curve's name and a point on it.
func onCurve(curve ecdh.Curve, name string, fields [][]byte) bool {
	_, err := curve.NewPublicKey(fields[1])
	return err == nil && string(fields[0]) == name
}
