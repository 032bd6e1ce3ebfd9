package enrol

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/machine/label"
	"dominion/internal/text/input"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/pki"
)

// tokenLen is the length of a token's text: 256 random bits in hex.
const tokenLen = 64

// TokenSpec describes a new token.
type TokenSpec struct {
	Name     string         // pattern of names; required
	Role     pki.Role       // minion (the default) or overlord; for operators see AddOperator
	Uses     uint64         // 0: 1; at most MaxTokenUses
	Life     time.Duration  // 0: DefaultTokenLife; at most MaxTokenLife
	Replace  bool           // revokes the certificates that the name has under other keys
	Networks []netip.Prefix // of the asking address; empty: any
	Labels   label.Set      // Each machine that it enrols gets them.

	Ephemeral time.Duration // Ephemeral is as in Token.
	Succeeds  string        // Succeeds is the id of an ephemeral token whose pool the new one joins. It may be empty.

	Teams []string // Teams are those of the maker's login.
}

// CreateToken makes a join token for minions, or for one named overlord. Its text is returned once and
// never stored. Codes: Invalid, Busy, Unavailable.
func (r *Registrar) CreateToken(ctx context.Context, actor string, spec TokenSpec) (text string, t Token, err error) {
	switch spec.Role {
	case "", pki.Minion:
		spec.Role = pki.Minion
	case pki.Operator:
		return "", Token{}, call.Errorf(call.Invalid, "to create a token for an operator, use: dominion operator "+
			"add NAME")
	case pki.Overlord:
		if err := r.overlordToken(&spec); err != nil {
			return "", Token{}, err
		}
	default:
		return "", Token{}, call.Errorf(call.Invalid, "%.40q is not a valid role", string(spec.Role))
	}
	if err := spec.Labels.Check(); err != nil {
		return "", Token{}, call.Errorf(call.Invalid, "%v", err)
	}
	if len(spec.Labels) > 0 && spec.Role != pki.Minion {
		return "", Token{}, call.Errorf(call.Invalid, "only a token for machines can have labels; use: dominion "+
			"label set")
	}
	if err := spec.checkEphemeral(); err != nil {
		return "", Token{}, err
	}
	return r.addToken(ctx, actor, "token.create", spec)
}

// AddOperator makes a token that enrols one operator once. An operator who already has a certificate gets
// an additional one, for another computer. Codes: Invalid, Busy, Unavailable.
func (r *Registrar) AddOperator(ctx context.Context, actor, name string, life time.Duration, teams ...string) (text string, t Token, err error) {
	if name, err = input.Name(name); err != nil {
		return "", Token{}, call.Errorf(call.Invalid, "%v", err)
	}
	if _, err := r.authority(pki.Operator); err != nil {
		return "", Token{}, err
	}
	return r.addToken(ctx, actor, "operator.add", TokenSpec{Name: name, Role: pki.Operator, Life: life, Teams: teams})
}

// overlordToken checks that a token for an overlord is for one name and one use.
func (r *Registrar) overlordToken(spec *TokenSpec) error {
	name, err := input.Name(spec.Name)
	if err != nil {
		return call.Errorf(call.Invalid, "a token for an overlord requires a single valid name, not %.80q", spec.Name)
	}
	if spec.Uses > 1 {
		return call.Errorf(call.Invalid, "a token for an overlord can be used only once, not %d times", spec.Uses)
	}
	spec.Name = name
	_, err = r.authority(pki.Overlord)
	return err
}

func (r *Registrar) addToken(ctx context.Context, actor, action string, spec TokenSpec) (string, Token, error) {
	if _, err := r.compile(spec.Name, spec.Networks); err != nil {
		return "", Token{}, err
	}
	spec.Uses = cmp.Or(spec.Uses, 1)
	spec.Life = cmp.Or(spec.Life, DefaultTokenLife)
	if spec.Uses > MaxTokenUses || spec.Life < 0 || spec.Life > MaxTokenLife {
		return "", Token{}, call.Errorf(call.Invalid, "cannot create a token with %d uses and a lifetime of %s; the "+
			"limits are %d uses and %s",
			spec.Uses, phrase.Duration(spec.Life), MaxTokenUses, phrase.Duration(MaxTokenLife))
	}
	now := r.cfg.Now()
	text, hash := newToken()
	t := Token{
		ID: tokenID(hash), Hash: hash, Name: spec.Name, Role: spec.Role, Uses: spec.Uses,
		Created: now, CreatedBy: actor, Expires: now.Add(spec.Life), Replace: spec.Replace, Networks: slices.Clone(spec.Networks),
		Labels: spec.Labels, Ephemeral: spec.Ephemeral, Teams: spec.Teams,
	}
	err := r.cfg.Store.Update(ctx, func(tx Tx) error {
		if err := r.tokenRoom(tx); err != nil {
			return err
		}
		if _, taken, err := tx.Token(t.ID); err != nil || taken {
			return cmp.Or[error](err, call.Errorf(call.Busy, "the id of the new token is already in use; try again"))
		}
		if err := joinPool(tx, &t, spec.Succeeds); err != nil {
			return err
		}
		if err := tx.PutToken(t); err != nil {
			return err
		}
		detail := fmt.Sprintf("%s %s, %d uses until %s, replace %t, networks %v",
			t.Role, brief(t.Name), t.Uses, t.Expires.UTC().Format(time.RFC3339), t.Replace, t.Networks)
		if len(t.Labels) > 0 {
			detail += ", labels " + t.Labels.String()
		}
		return r.recordToken(tx, actor, action, t, detail+t.describePool())
	})
	if err != nil {
		return "", Token{}, fmt.Errorf("create token: %w", err)
	}
	return text, t, nil
}

// tokenRoom removes expired tokens and refuses when too many are left.
func (r *Registrar) tokenRoom(tx Tx) error {
	all, err := tx.Tokens()
	if err != nil {
		return err
	}
	left := 0
	for _, t := range all {
		if r.cfg.Now().Before(t.Expires) {
			left++
		}
		if !r.past(t.Expires) {
			continue
		}
		if err := tx.DeleteToken(t.ID); err != nil {
			return err
		}
	}
	if left >= MaxTokens {
		return call.Errorf(call.Busy, "there are already %d valid tokens; revoke some: dominion token list", left)
	}
	return nil
}

func newToken() (text string, hash [sha256.Size]byte) {
	var b [tokenLen / 2]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	text = hex.EncodeToString(b[:])
	return text, sha256.Sum256([]byte(text))
}

// Tokens returns all unexpired tokens, including used-up ones, the newest first.
func (r *Registrar) Tokens(ctx context.Context) (out []Token, err error) {
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		out, err = tx.Tokens()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list tokens: %w", err)
	}
	out = slices.DeleteFunc(out, func(t Token) bool { return !r.cfg.Now().Before(t.Expires) })
	slices.SortFunc(out, func(a, b Token) int {
		if c := b.Created.Compare(a.Created); c != 0 {
			return c
		}
		return strings.Compare(a.ID, b.ID)
	})
	return out, nil
}

// RevokeToken withdraws a token. Certificates that it granted stay valid. Code: NotFound.
func (r *Registrar) RevokeToken(ctx context.Context, actor, id string) error {
	err := r.cfg.Store.Update(ctx, func(tx Tx) error {
		t, ok, err := tx.Token(id)
		if err != nil {
			return err
		}
		if !ok || t.Ephemeral > 0 {
			if err := dismissToken(tx, id); err != nil || !ok {
				return err
			}
		}
		if err := tx.DeleteToken(id); err != nil {
			return err
		}
		return r.recordToken(tx, actor, "token.revoke", t, fmt.Sprintf("%s %s, used %d of %d", t.Role, brief(t.Name), t.Used, t.Uses))
	})
	if err != nil {
		return fmt.Errorf("revoke token: %w", err)
	}
	return nil
}

func (r *Registrar) recordToken(tx Tx, actor, action string, t Token, detail string) error {
	return tx.Audit(&auditpb.Record{
		TimeMs: r.cfg.Now().UnixMilli(), Actor: actor, Action: action, Subject: "token/" + t.ID, Detail: detail,
	})
}

// Join spends one use of a token that adds a host to an overlord. Code: Denied.
func (r *Registrar) Join(ctx context.Context, id pki.Identity, text string, source netip.Addr) error {
	var refusal error
	err := r.cfg.Store.Update(ctx, func(tx Tx) error {
		t, why, err := r.takeToken(tx, id, text, source, "another host")
		if refusal = why; err != nil || why != nil {
			return err
		}
		return r.recordToken(tx, id.String(), "overlord.join", t, "keys given to another host, "+from(source))
	})
	return cmp.Or(err, refusal)
}

// judgeMaker returns why the right behind a token is gone, or "".
func (r *Registrar) judgeMaker(tx Tx, t Token) (why string, _ error) {
	if r.cfg.JudgeToken == nil {
		return "", nil
	}
	lost, err := r.cfg.JudgeToken(tx, t)
	if lost == "" {
		return "", err
	}
	return "its maker " + lost + "; get a new token from an administrator", err
}

// spent returns why a token can no longer be used, or "".
func (r *Registrar) spent(t Token) string {
	switch now := r.cfg.Now(); {
	case !now.Before(t.Expires):
		return fmt.Sprintf("it expired at %s and the overlord's clock shows %s", t.Expires.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case t.Created.Sub(now) > time.Hour: // it would be valid for too long
		return fmt.Sprintf("it was made at %s, which is in the future by the overlord's clock (%s); make another token", t.Created.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case t.Used >= t.Uses:
		return fmt.Sprintf("it is used up (%d of %d); get a new token from an administrator", t.Used, t.Uses)
	}
	return ""
}

// CheckToken returns why a token cannot enrol a machine from an address, or "" if it can. It does not
// spend a use. An unknown token is an error with the code Denied.
func (r *Registrar) CheckToken(ctx context.Context, text string, source netip.Addr) (why string, err error) {
	var t Token
	hash := sha256.Sum256([]byte(text))
	err = r.cfg.Store.Update(ctx, func(tx Tx) error {
		if t, _, err = tx.Token(tokenID(hash)); err == nil {
			why, err = r.judgeMaker(tx, t)
		}
		return err
	})
	switch {
	case err != nil:
		return "", fmt.Errorf("check token: %w", err)
	case subtle.ConstantTimeCompare(t.Hash[:], hash[:]) != 1 || t.Role != pki.Minion:
		return "", errToken
	case !within(t.Networks, source.WithZone("")):
		return "it may not be used from " + from(source), nil
	}
	return cmp.Or(r.spent(t), why), nil
}
