package user

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"testing"
)

func encodeKey(fields ...[]byte) []byte {
	var data []byte
	for _, f := range fields {
		data = append(binary.BigEndian.AppendUint32(data, uint32(len(f))), f...)
	}
	return data
}

func TestParseNewKey(t *testing.T) {
	line := func(kind string) string {
		return kind + " " + base64.StdEncoding.EncodeToString(encodeKey([]byte(kind), make([]byte, 32)))
	}
	whole := line("ssh-ed25519")
	expand := strings.NewReplacer("@KEY", whole, "@CUT", whole[:len(whole)-8], "@CERT", line("ssh-ed25519-cert-v01@openssh.com"), "@NEW", line("ssh-future")).Replace
	for text, want := range map[string]string{ // the error's beginning; empty: none
		"\ufeff@KEY a b\r\n\r\n": "",
		"@NEW":                   "",
		`No-Pty,from="a,b",command="x \"y\"" @KEY`: "",
		"@CUT alice":                          "line 1 is not a valid public key: the key data is truncated",
		whole[:30] + "\n" + whole[30:]:        "line 1 is not a valid public key: the key data is truncated",
		"@KEY\n\n@KEY":                        "line 3 contains a second key",
		"@KEY a\r@KEY b":                      "line 2 contains a second key",
		"@KEY a @KEY b":                       "line 1 contains a second key",
		"# alice\n@KEY":                       "line 1 is not a valid public key: it is a comment",
		"@KEY\nregards":                       "line 2 is not a valid public key: expected the format",
		"@CERT":                               "line 1 is not a valid public key: it is a certificate",
		"-----BEGIN OPENSSH PRIVATE KEY-----": "line 1 is not a valid public key: it is the start of a private key",
		"---- BEGIN SSH2 PUBLIC KEY ----": "line 1 is not a valid public key: it is the start of a key in a " +
			"different format",
		"from=192.0.2.1 @KEY": "line 1: sshd does not accept the option",
		"alice: @KEY":         "line 1: sshd does not accept the option",
		" \n":                 "the key is empty",
	} {
		if _, err := parseNewKey(expand(text)); (err == nil) != (want == "") || err != nil && !strings.HasPrefix(err.Error(), want) {
			t.Errorf("parseNewKey(%q) = %v; want %q", text, err, want)
		}
	}
}
