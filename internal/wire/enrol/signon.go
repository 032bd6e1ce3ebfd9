package enrol

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"dominion/call"
	"dominion/internal/trust/pki"
)

const (
	// SignOnName stands in a certificate request for the name that only the provider knows.
	SignOnName = "sso"

	maxUsed = 5000 // One name may have so many used tokens that have not expired.
	// barLife is how long the revocation list names an account. Machines bring that entry back after a restore.
	barLife = 400 * 24 * time.Hour
)

// Login is a verified and admitted token.
type Login struct {
	Name            string // An account keeps the name of its first login instead.
	Account         string // It is unique among all providers, and never changes.
	Issuer, Subject string
	Teams           []string // There is at least one.
	Life            time.Duration
	Token           [sha256.Size]byte
	TokenEnds       time.Time
	CSR             []byte
	From            string // It is the address of the request.
}

// Binding ties an operator's name to an account at a provider.
type Binding struct {
	Account string           `json:"account"`          // It is the SHA-256 of Login.Account, in hex. Empty: any.
	Barred  string           `json:"barred,omitempty"` // It is the reason of the revocation.
	Lifted  []string         `json:"lifted,omitempty"` // The entries of the list with these serials count no more.
	Used    map[string]int64 `json:"used,omitempty"`   // It has the end of each used token, in Unix seconds.
}

// BindingTx keeps the names of single sign-on.
type BindingTx interface {
	Binding(name string) (b Binding, ok bool, err error)
	// PutBinding also notes the name under its account.
	PutBinding(name string, b Binding) error
	// NameOfAccount returns the last name that was put with an account, or "".
	NameOfAccount(account string) (string, error)
}

var errNoRenewal = call.Errorf(call.Denied, "a single sign-on login cannot be renewed; run: dominion login --sso")

// SignOn grants a certificate for a login, and returns its chain. Codes: Invalid, Denied, Busy, Unavailable.
func (r *Registrar) SignOn(ctx context.Context, l Login) (chain [][]byte, _ error) {
	if err := r.checkAdmission(); err != nil {
		return nil, err
	}
	req, err := pki.ParseRequest(l.CSR)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		id, b, err := r.bindName(tx, l)
		if err != nil {
			return err
		}
		if err := r.checkNotRevoked(tx, id, b, pki.Fingerprint(req.PublicKey)); err != nil {
			return err
		}
		if err := r.useToken(&b, l); err != nil {
			return err
		}
		c, err := r.grant(tx, pki.Template{Identity: id, PublicKey: req.PublicKey, Life: l.Life, Teams: l.Teams},
			"sso/"+l.Issuer, id.String(), "enrolled")
		if err != nil {
			return err
		}
		if err := tx.PutBinding(id.Name, b); err != nil {
			return err
		}
		chain = r.chain(id.Role, c.DER)
		return r.record(tx, id.String(), "login", id, nil,
			fmt.Sprintf("subject %.300q, teams %.2000s, from %s", l.Subject, strings.Join(l.Teams, ","), l.From))
	})
	return chain, err
}

// bindName finds the name of a login. An account keeps its first one, or a revoked person would just choose another.
func (r *Registrar) bindName(tx Tx, l Login) (id pki.Identity, b Binding, _ error) {
	account := fmt.Sprintf("%x", sha256.Sum256([]byte(l.Account)))
	first, err := tx.NameOfAccount(account)
	if err != nil {
		return id, b, err
	}
	id = pki.Identity{Role: pki.Operator, Name: first}
	if b, _, err = tx.Binding(first); err != nil || b.Account == account {
		return id, b, err
	}
	list, err := r.list(tx)
	if err != nil {
		return id, b, err
	}
	id.Name = l.Name
	for _, e := range list.Entries() { // After a restore only the list may know the first name.
		if first == "" && hex.EncodeToString(e.Key[:]) == account {
			id.Name = strings.TrimPrefix(e.Identity, "operator/")
		}
	}
	b, known, err := tx.Binding(id.Name)
	if err != nil {
		return id, b, err
	}
	if b.Account != "" {
		return id, b, call.Errorf(call.Denied, "the name %s belongs to another account; "+
			"if that account is gone, an administrator can free the name with: dominion operator admit --unbind %[1]s",
			id.Name)
	}
	if b.Account = account; !known && r.cfg.Banned != nil {
		b.Barred = r.cfg.Banned(id)
	}
	certs, err := tx.Certs(id)
	if slices.ContainsFunc(certs, func(c Cert) bool { return c.Live(r.cfg.Now()) && !pki.IsSignOn(c.parse()) }) {
		err = call.Errorf(call.Denied, "the name %s belongs to an operator who has logged in with a token", id.Name)
	}
	return id, b, err
}

func (r *Registrar) checkNotRevoked(tx Tx, id pki.Identity, b Binding, fingerprint string) error {
	list, err := r.list(tx)
	if err != nil {
		return err
	}
	isKeyRevoked := false
	for _, e := range list.Entries() {
		if hex.EncodeToString(e.Key[:]) == b.Account && !slices.Contains(b.Lifted, hex.EncodeToString(e.Serial)) {
			b.Barred = e.Reason
		}
		isKeyRevoked = isKeyRevoked || e.Fingerprint() == fingerprint
	}
	held, revoked, err := r.otherNames(tx, id, fingerprint)
	switch {
	case b.Barred != "":
		return call.Errorf(call.Denied, "%s was revoked (%s); an administrator can undo that: dominion operator admit %s",
			id, b.Barred, id.Name)
	case isKeyRevoked || len(revoked) > 0:
		return call.Errorf(call.Denied, "this key was revoked; log in with a new one")
	case len(held) > 0:
		return call.Errorf(call.Denied, "this key already has the name %s; %s needs its own key", held[0].Identity, id)
	}
	return err
}

func (r *Registrar) useToken(b *Binding, l Login) error {
	if now, sure := r.cfg.Look(); sure {
		maps.DeleteFunc(b.Used, func(_ string, ends int64) bool { return ends < now.Add(-call.Tolerance).Unix() })
	}
	digest := hex.EncodeToString(l.Token[:12])
	switch _, isUsed := b.Used[digest]; {
	case isUsed:
		return call.Errorf(call.Denied, "the token was used before; each login needs a new one")
	case len(b.Used) >= maxUsed:
		return call.Errorf(call.Busy, "%s has used %d tokens that are still valid; try again later", l.Name, maxUsed)
	case b.Used == nil:
		b.Used = make(map[string]int64)
	}
	b.Used[digest] = l.TokenEnds.Unix()
	return nil
}

// findBinding reports false for every identity that is not of single sign-on.
func findBinding(tx Tx, id pki.Identity) (Binding, bool, error) {
	if id.Role != pki.Operator || !strings.HasPrefix(id.Name, pki.SignOnPrefix) {
		return Binding{}, false, nil
	}
	return tx.Binding(id.Name)
}

// barAccount refuses a name's further logins. It returns the entry for the list, which has the account's digest in the
// place of a key's.
func (r *Registrar) barAccount(tx Tx, id pki.Identity, reason string) (pki.Revoked, error) {
	b, _, err := tx.Binding(id.Name)
	if err != nil {
		return pki.Revoked{}, err
	}
	b.Barred = reason
	bar := pki.Revoked{
		Serial: []byte(rand.Text()[:20]), Identity: id.String(), NotAfter: r.cfg.Now().Add(barLife), Reason: reason,
	}
	account, _ := hex.DecodeString(b.Account) // The store refuses the name in any case.
	copy(bar.Key[:], account)
	return bar, tx.PutBinding(id.Name, b)
}

// Readmit lets a name log in again. With unbind, the next account that asks gets it. Codes: NotFound.
func (r *Registrar) Readmit(ctx context.Context, actor, name string, unbind bool) error {
	id := pki.Identity{Role: pki.Operator, Name: name}
	return r.cfg.Store.Update(ctx, func(tx Tx) error {
		b, known, err := findBinding(tx, id)
		if err != nil {
			return err
		}
		list, err := r.list(tx)
		if err != nil {
			return err
		}
		b.Barred, b.Lifted = "", nil
		for _, e := range list.Entries() {
			if e.Identity == id.String() {
				b.Lifted = append(b.Lifted, hex.EncodeToString(e.Serial))
			}
		}
		known = known || b.Lifted != nil || r.cfg.Banned != nil && r.cfg.Banned(id) != "" // A restore may have lost it.
		if !known || !strings.HasPrefix(name, pki.SignOnPrefix) {
			return call.Errorf(call.NotFound, "%.100q has never logged in by single sign-on; see: dominion operator list", name)
		}
		detail := "may log in again"
		if unbind {
			b.Account, detail = "", "is free for the next account"
		}
		if err := tx.PutBinding(name, b); err != nil {
			return err
		}
		return r.record(tx, actor, "operator.admit", id, nil, detail)
	})
}

// parse returns nil for a damaged certificate.
func (c *Cert) parse() *x509.Certificate {
	leaf, _ := x509.ParseCertificate(c.DER)
	return leaf
}

// HasTeamsOf reports whether the certificate has all teams of an earlier one.
func (c *Cert) HasTeamsOf(earlier *x509.Certificate) bool {
	had, _ := pki.TeamsOf(earlier)
	has, _ := pki.TeamsOf(c.parse())
	return !slices.ContainsFunc(had, func(team string) bool { return !slices.Contains(has, team) })
}
