package consent

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"path"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/internal/trust/roster"
)

// providersDir has a file for each root key. No context can have this name, because of the underscore.
const providersDir = "known_providers"

// Provider has all that decides which token a person fetches in a single sign-on, and who sees her password.
type Provider struct {
	Issuer   string   `json:"issuer"`
	ClientID string   `json:"client_id"`
	Scopes   []string `json:"scopes,omitempty"` // Scopes is sorted.
	// Authorities has the sorted SHA-256 fingerprints of the certificates that are trusted beside the system's.
	Authorities []string `json:"authorities,omitempty"`
	// SharesAccess says that the overlord gets the access token too, which may open more than UserInfo.
	SharesAccess bool `json:"shares_access,omitempty"`
}

// ProviderOf returns the provider that an overlord names. The order of its scopes and authorities does not count.
func ProviderOf(m *apipb.ProviderResponse) Provider {
	p := Provider{
		Issuer: m.GetIssuer(), ClientID: m.GetClientId(), Scopes: slices.Clone(m.GetScopes()),
		SharesAccess: m.GetWantsAccessToken(),
	}
	for block, rest := pem.Decode(m.GetAuthorities()); block != nil; block, rest = pem.Decode(rest) {
		p.Authorities = append(p.Authorities, roster.DigestOf(block.Bytes))
	}
	slices.Sort(p.Scopes)
	slices.Sort(p.Authorities)
	p.Scopes, p.Authorities = slices.Compact(p.Scopes), slices.Compact(p.Authorities)
	return p
}

// Digest returns 32 hexadecimal digits that stand for all values.
func (p Provider) Digest() string {
	text, _ := json.Marshal(p) // Texts always encode.
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// Describe returns a line for each value. If former is not nil, each line of a changed value has both.
func (p Provider) Describe(former *Provider) []string {
	now, before := p.quoteValues(), cmp.Or(former, &p).quoteValues()
	var lines []string
	for i, name := range []string{"issuer", "application", "scopes", "authorities", "tokens"} {
		line := fmt.Sprintf("%-12s %s", name, now[i])
		if now[i] != before[i] {
			line += "; CHANGED, it was " + before[i]
		}
		lines = append(lines, line)
	}
	return lines
}

// quoteValues quotes the overlord's texts in ASCII, so that none imitates another or begins a line.
func (p Provider) quoteValues() []string {
	scopes := "the default ones"
	if len(p.Scopes) > 0 {
		scopes = strings.Trim(fmt.Sprintf("%+q", p.Scopes), "[]")
	}
	authorities := strings.Join(append([]string{"the system's"}, p.Authorities...), ", ")
	tokens := "the ID token"
	if p.SharesAccess {
		tokens = "the ID token and the access token"
	}
	return []string{fmt.Sprintf("%+q", p.Issuer), fmt.Sprintf("%+q", p.ClientID), scopes, authorities, tokens}
}

func findProviderFile(pin string) string {
	return path.Join(providersDir, roster.Shorten(strings.ToLower(pin)))
}

// ReadProvider returns the provider of the fleet with a pin, or nil if none is remembered. dir is the directory of the
// contexts.
func ReadProvider(dir, pin string) (*Provider, error) {
	p := new(Provider)
	if found, err := readJSON(dir, findProviderFile(pin), p); !found {
		return nil, err
	}
	return p, nil
}

// Remember makes p the provider of the fleet with a pin.
func (p Provider) Remember(dir, pin string) error {
	if err := writeJSON(dir, findProviderFile(pin), p); err != nil {
		return fmt.Errorf("save the identity provider: %w", err)
	}
	return nil
}
