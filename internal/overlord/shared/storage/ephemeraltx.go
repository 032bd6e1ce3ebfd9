package storage

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"dominion/internal/machine/label"
	"dominion/internal/store/meta"
	"dominion/internal/trust/pki"
	"dominion/internal/wire/enrol"
)

var (
	// metaEphemeral has the last ephemeral machine of each name. Its certificate restores a damaged record.
	metaEphemeral = meta.NewFamily[ephemeralRow]("ephemeral/", meta.JSON, meta.Warn)
	// metaEphemeralToken has the ephemeral tokens by id. A row outlasts its token while machines refer to it.
	metaEphemeralToken = meta.NewFamily[EphemeralToken]("ephemeral_token/", meta.JSON, meta.Fail)
	// metaEphemeralRequest has the held requests that came with an ephemeral token, by name and key.
	metaEphemeralRequest = meta.NewFamily[ephemeralRequest]("ephemeral_request/", meta.JSON, meta.Warn)
)

// ephemeralRow is the stored form of an enrol.EphemeralMachine.
type ephemeralRow struct {
	Name        string    `json:"name"`
	Token       string    `json:"token"`
	Pool        string    `json:"pool"`
	AfterMs     int64     `json:"after_ms"`
	SinceMs     int64     `json:"since_ms"`
	Key         string    `json:"key"`
	IsSuccessor bool      `json:"successor,omitempty"`
	Retired     time.Time `json:"retired,omitzero"`
	HoldsName   bool      `json:"holds_name,omitempty"`
	HasNoCerts  bool      `json:"no_certs,omitempty"` // HasNoCerts reports whether its expired certificates are deleted.
}

func (r ephemeralRow) toMachine() enrol.EphemeralMachine {
	return enrol.EphemeralMachine{
		Name: r.Name, Key: r.Key, IsSuccessor: r.IsSuccessor, Retired: r.Retired, HoldsName: r.HoldsName,
		EphemeralMark: pki.EphemeralMark{
			Token: r.Token, Pool: r.Pool, After: time.Duration(r.AfterMs) * time.Millisecond,
			Since: time.UnixMilli(r.SinceMs),
		},
	}
}

// EphemeralToken is what stays known of a token for ephemeral machines.
type EphemeralToken struct {
	ID          string         `json:"id"`
	Pool        string         `json:"pool"`
	AfterMs     int64          `json:"after_ms"`
	Name        string         `json:"name"`
	Labels      label.Set      `json:"labels,omitempty"`
	Networks    []netip.Prefix `json:"networks,omitempty"`
	Uses        uint64         `json:"uses"`
	CreatedBy   string         `json:"created_by"`
	Created     time.Time      `json:"created"`
	Expires     time.Time      `json:"expires"`
	IsDismissed bool           `json:"dismissed,omitempty"` // IsDismissed reports whether dominion token revoke has named it.
}

// After returns how long the token's machines may be offline.
func (t EphemeralToken) After() time.Duration { return time.Duration(t.AfterMs) * time.Millisecond }

// ToToken returns the token's terms, without its hash and its count of uses.
func (t EphemeralToken) ToToken() enrol.Token {
	return enrol.Token{
		ID: t.ID, Name: t.Name, Role: pki.Minion, Uses: t.Uses, Created: t.Created, CreatedBy: t.CreatedBy,
		Expires: t.Expires, Networks: t.Networks, Labels: t.Labels, Ephemeral: t.After(), Pool: t.Pool,
	}
}

type ephemeralRequest struct {
	Name        string `json:"name"`
	Fingerprint string `json:"fingerprint"`
	Token       string `json:"token"`
}

func (r ephemeralRequest) key() meta.Key[ephemeralRequest] {
	return metaEphemeralRequest.At(r.Name + " " + r.Fingerprint)
}

// EphemeralMachine implements enrol.EphemeralTx.
func (t EnrolTx) EphemeralMachine(name string) (enrol.EphemeralMachine, bool, error) {
	row, ok, err := metaEphemeral.At(name).Get(t.Ctx, t.Tx)
	return row.toMachine(), ok, err
}

// PutEphemeralMachine implements enrol.EphemeralTx.
func (t EnrolTx) PutEphemeralMachine(m enrol.EphemeralMachine) error {
	*t.names, *t.ephemeral = append(*t.names, m.Name), append(*t.ephemeral, m.Name)
	return metaEphemeral.At(m.Name).Set(t.Ctx, t.Tx, ephemeralRow{
		Name: m.Name, Token: m.Token, Pool: m.Pool, AfterMs: m.After.Milliseconds(), SinceMs: m.Since.UnixMilli(),
		Key: m.Key, IsSuccessor: m.IsSuccessor, Retired: m.Retired, HoldsName: m.HoldsName,
	})
}

// ReleaseName implements enrol.EphemeralTx.
func (t EnrolTx) ReleaseName(name string) error {
	m, _, err := t.EphemeralMachine(name)
	if err != nil || !m.HoldsName {
		return err
	}
	m.HoldsName = false
	return errors.Join(t.PutEphemeralMachine(m), t.StripMachines(name))
}

// ForgetEphemeralMachine implements enrol.EphemeralTx.
func (t EnrolTx) ForgetEphemeralMachine(name string) error {
	if err := t.ReleaseName(name); err != nil {
		return err
	}
	*t.names, *t.ephemeral = append(*t.names, name), append(*t.ephemeral, name)
	return errors.Join(t.Tx.DeleteInventory(t.Ctx, name), metaEphemeral.At(name).Delete(t.Ctx, t.Tx))
}

// DeleteCert implements enrol.EphemeralTx.
func (t EnrolTx) DeleteCert(c enrol.Cert) error {
	*t.names, *t.deleted = append(*t.names, c.Identity.Name), append(*t.deleted, c)
	return t.Tx.DeleteCert(t.Ctx, c.Serial)
}

// forgetDeletedKeys takes the keys out of the index whose name has no certificate for them any more.
func (k *Storage) forgetDeletedKeys(ctx context.Context, deleted []enrol.Cert) {
	for _, c := range deleted {
		left, err := k.DB.CertsOf(ctx, string(c.Identity.Role), c.Identity.Name)
		if err != nil || slices.ContainsFunc(left, func(l enrol.Cert) bool { return l.Fingerprint == c.Fingerprint }) {
			continue
		}

		k.keys.mu.Lock()
		if ids := k.keys.names[c.Fingerprint]; len(ids) == 1 && ids[0] == c.Identity {
			delete(k.keys.names, c.Fingerprint)
		}
		k.keys.mu.Unlock()
	}
}

// EphemeralToken implements enrol.EphemeralTx.
func (t EnrolTx) EphemeralToken(id string) (enrol.Token, bool, error) {
	row, ok, err := metaEphemeralToken.At(id).Get(t.Ctx, t.Tx)
	return row.ToToken(), ok, err
}

// DismissToken implements enrol.EphemeralTx.
func (t EnrolTx) DismissToken(id string) (bool, error) {
	row, ok, err := metaEphemeralToken.At(id).Get(t.Ctx, t.Tx)
	if err != nil || !ok {
		return false, err
	}
	row.IsDismissed = true
	return true, metaEphemeralToken.At(id).Set(t.Ctx, t.Tx, row)
}

// PutEphemeralToken implements enrol.EphemeralTx. It does nothing for a token that is used or not ephemeral.
func (t EnrolTx) PutEphemeralToken(tok enrol.Token) error {
	if tok.Ephemeral == 0 || tok.Used > 0 {
		return nil
	}
	t.storage.Ephemeral.hasTokens.Store(true)
	return metaEphemeralToken.At(tok.ID).Set(t.Ctx, t.Tx, EphemeralToken{
		ID: tok.ID, Pool: tok.Pool, AfterMs: tok.Ephemeral.Milliseconds(), Name: tok.Name, Labels: tok.Labels,
		Networks: tok.Networks, Uses: tok.Uses, Created: tok.Created, CreatedBy: tok.CreatedBy, Expires: tok.Expires,
	})
}

// addPools fills in Ephemeral and Pool.
func (t EnrolTx) addPools(tokens []enrol.Token) error {
	if !t.storage.Ephemeral.hasTokens.Load() {
		return nil
	}

	ids := make([]string, len(tokens))
	for i := range tokens {
		ids[i] = tokens[i].ID
	}
	rows, err := metaEphemeralToken.GetMany(t.Ctx, t.Tx, ids)
	for i := range tokens {
		row := rows[tokens[i].ID]
		tokens[i].Ephemeral, tokens[i].Pool = row.After(), row.Pool
	}
	return err
}

// ListEphemeralTokens returns the ephemeral tokens, also those that are no longer valid.
func (k *Storage) ListEphemeralTokens(ctx context.Context) ([]EphemeralToken, error) {
	if !k.Ephemeral.hasTokens.Load() {
		return nil, nil
	}
	return metaEphemeralToken.All(ctx, k.DB)
}

// TokenOfRequest implements enrol.EphemeralTx.
func (t EnrolTx) TokenOfRequest(id pki.Identity, fingerprint string) (string, error) {
	if !t.storage.Ephemeral.hasTokens.Load() {
		return "", nil
	}
	row, _, err := ephemeralRequest{Name: id.Name, Fingerprint: fingerprint}.key().Get(t.Ctx, t.Tx)
	return row.Token, err
}

// PutTokenOfRequest implements enrol.EphemeralTx.
func (t EnrolTx) PutTokenOfRequest(id pki.Identity, fingerprint, token string) error {
	row := ephemeralRequest{id.Name, fingerprint, token}
	return row.key().Set(t.Ctx, t.Tx, row)
}
