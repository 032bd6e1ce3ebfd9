package openid

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// ErrMalformed is the error for a text that is no token.
var ErrMalformed = errors.New("the token is not a valid JSON Web Token, or is larger than 64 KiB")

// Claims are the content of a token.
type Claims map[string]any

// Peek reads a token without verifying it.
func Peek(token string) (Claims, error) {
	parts := strings.SplitN(token, ".", 4)
	if len(parts) != 3 || len(token) > MaxToken {
		return nil, ErrMalformed
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return nil, ErrMalformed
	}
	return parseClaims(payload)
}

func parseClaims(payload []byte) (c Claims, _ error) {
	dec := json.NewDecoder(bytes.NewReader(payload))
	dec.UseNumber() // An id must keep all its digits.
	if dec.Decode(&c) != nil || c == nil {
		return nil, ErrMalformed
	}
	return c, nil
}

// findValue returns nil for a missing claim. Unless a claim has the whole name, the shortest part before a dot that
// names one leads into that object. No longer part is tried then, so "a.b" cannot supply what "a" lacks.
func (c Claims) findValue(name string) any {
	if value, ok := c[name]; ok {
		return value
	}
	for i, letter := range name {
		if letter != '.' {
			continue
		}
		if outer, ok := c[name[:i]]; ok {
			inner, _ := outer.(map[string]any)
			return Claims(inner).findValue(name[i+1:])
		}
	}
	return nil
}

// Has reports whether a claim is present. An empty list counts, and null does not.
func (c Claims) Has(name string) bool { return c.findValue(name) != nil }

// IsLeftOut reports whether the provider says that it has a claim, but has not put it here. Entra ID does that with
// too many groups.
func (c Claims) IsLeftOut(name string) bool {
	return !c.Has(name) && (c.Has("_claim_names."+name) || name == "groups" && c.Text("hasgroups") == "true")
}

// List returns the values of a claim as texts. Dots lead into objects, whose names may have dots too, as in
// kubernetes.io.namespace.
func (c Claims) List(name string) (texts []string) {
	value := c.findValue(name)
	values, isList := value.([]any)
	if !isList {
		values = []any{value}
	}
	for _, v := range values {
		switch v.(type) {
		case string, bool, json.Number:
			texts = append(texts, fmt.Sprint(v))
		}
	}
	return texts
}

// Text returns the only value of a claim, or "".
func (c Claims) Text(name string) string {
	if values := c.List(name); len(values) == 1 {
		return values[0]
	}
	return ""
}
