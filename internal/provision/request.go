package provision

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"dominion/internal/provision/nodescript"
	"dominion/internal/provision/wire"
)

// Limits of what nodes send.
const (
	MaxBody   = 64 << 10 // bytes of a request
	MaxAddrs  = 16       // MAC addresses in it
	MaxArgs   = 64       // words after the state
	MaxArg    = 1024     // bytes of one
	MaxDetail = 4 << 10  // bytes of a result's detail
	maxDigest = 128      // bytes of its digest
)

// ErrRequest is wrapped by every error about a malformed request.
var ErrRequest = errors.New("malformed request")

// nonceLen is the length of a nonce's text: 256 random bits in hex.
const nonceLen = 64

// ParseRequest parses a request body. It ignores unknown fields, so that a newer client may add some, and
// normalises MAC addresses with ParseHWAddr. Every error wraps ErrRequest.
func ParseRequest(body []byte) (wire.Request, error) {
	var r wire.Request
	if len(body) > MaxBody {
		return wire.Request{}, fmt.Errorf("%w: the body is larger than %d bytes", ErrRequest, MaxBody)
	}
	if !utf8.Valid(body) {
		return wire.Request{}, fmt.Errorf("%w: not UTF-8", ErrRequest)
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	if err := dec.Decode(&r); err != nil {
		return wire.Request{}, fmt.Errorf("%w: %v", ErrRequest, err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return wire.Request{}, fmt.Errorf("%w: unexpected data after the JSON object", ErrRequest)
	}
	return r, checkRequest(&r)
}

func checkRequest(r *wire.Request) error {
	if len(r.HWAddr) > MaxAddrs || len(r.Args) > MaxArgs {
		return fmt.Errorf("%w: more than %d MAC addresses, or more than %d arguments", ErrRequest, MaxAddrs, MaxArgs)
	}
	for i, a := range r.HWAddr {
		hw, err := ParseHWAddr(a)
		if err != nil {
			return fmt.Errorf("%w: %v", ErrRequest, err)
		}
		r.HWAddr[i] = hw
	}
	for _, a := range r.Args {
		if len(a) > MaxArg {
			return fmt.Errorf("%w: an argument is longer than %d bytes", ErrRequest, MaxArg)
		}
	}
	if r.State != "" {
		if _, err := nodescript.ParseState(r.State); err != nil {
			return fmt.Errorf("%w: %v", ErrRequest, err)
		}
	}
	if r.Nonce != "" && !isNonce(r.Nonce) {
		return fmt.Errorf("%w: the nonce is not %d lower-case hex digits", ErrRequest, nonceLen)
	}
	if r.Exit < 0 || r.Exit > 255 || r.TookMS < 0 || len(r.Digest) > maxDigest || len(r.Detail) > MaxDetail {
		return fmt.Errorf("%w: the result's exit status, duration, digest or detail is out of range", ErrRequest)
	}
	return nil
}

func isNonce(s string) bool {
	_, err := hex.DecodeString(s)
	return err == nil && len(s) == nonceLen && s == strings.ToLower(s)
}

// credential authenticates a booting node.
type credential struct{ hwaddr, nonce string }

// parseAuthorization parses the Authorization header. Every error wraps ErrRequest.
func parseAuthorization(s string) (credential, error) {
	b64, ok := strings.CutPrefix(s, wire.NonceScheme)
	if !ok || len(b64) > 256 {
		return credential{}, fmt.Errorf("%w: the Authorization header is not valid for a node", ErrRequest)
	}
	b, err := base64.StdEncoding.Strict().DecodeString(b64)
	if err != nil {
		return credential{}, fmt.Errorf("%w: %v", ErrRequest, err)
	}
	hwaddr, nonce, ok := strings.Cut(string(b), "\x00")
	if !ok || !isNonce(nonce) {
		return credential{}, fmt.Errorf("%w: expected a MAC address and a nonce in the Authorization header",
			ErrRequest)
	}
	hw, err := ParseHWAddr(hwaddr)
	if err != nil {
		return credential{}, fmt.Errorf("%w: %v", ErrRequest, err)
	}
	return credential{hwaddr: hw, nonce: nonce}, nil
}
