package document

import (
	"time"

	"dominion/api/apipb"
	"dominion/internal/text/phrase"
)

// CertRequest is the JSON form of a certificate request.
type CertRequest struct {
	Name        string     `json:"name"`
	Role        string     `json:"role"`
	Fingerprint string     `json:"fingerprint"`
	Source      string     `json:"source"`
	First       *time.Time `json:"first,omitempty"`
	Last        *time.Time `json:"last,omitempty"`
	Conflict    string     `json:"conflict,omitempty"` // the name is in use by another key, or a hook refuses it
	Rejected    bool       `json:"rejected"`
	// KnownKey is the fingerprint that this computer remembers for the name, if it has one.
	KnownKey string `json:"known_key,omitempty"`
}

// Cert is the JSON form of a certificate.
type Cert struct {
	Name        string     `json:"name"`
	Role        string     `json:"role"`
	Fingerprint string     `json:"fingerprint"`
	Serial      string     `json:"serial"`
	NotBefore   *time.Time `json:"not_before,omitempty"`
	NotAfter    *time.Time `json:"not_after,omitempty"`
	GrantedBy   string     `json:"granted_by,omitempty"`
	Revoked     *time.Time `json:"revoked,omitempty"`
	Reason      string     `json:"reason,omitempty"`
}

// CertOf converts a certificate.
func CertOf(c *apipb.Cert) Cert {
	return Cert{
		Name: c.GetName(), Role: c.GetRole(), Fingerprint: c.GetFingerprint(), Serial: c.GetSerial(), NotBefore: TimeOfMs(c.GetNotBeforeMs()),
		NotAfter: TimeOfMs(c.GetNotAfterMs()), GrantedBy: c.GetGrantedBy(), Revoked: TimeOfMs(c.GetRevokedMs()), Reason: c.GetReason(),
	}
}

// Token is the JSON form of a join token. Token, the secret, is set only when it is created.
type Token struct {
	Token     string     `json:"token,omitempty"`
	ID        string     `json:"id"`
	Name      string     `json:"name"`
	Role      string     `json:"role"`
	Uses      uint64     `json:"uses"`
	Used      uint64     `json:"used"`
	Expires   *time.Time `json:"expires,omitempty"`
	Replace   bool       `json:"replace"`
	Networks  []string   `json:"networks,omitempty"`
	CreatedBy string     `json:"created_by,omitempty"`
	LostRight string     `json:"lost_right,omitempty"` // LostRight says why the token is refused.
	Install   string     `json:"install,omitempty"`
	CloudInit string     `json:"cloud_init,omitempty"`

	Labels map[string]string `json:"labels,omitempty"`

	Ephemeral string `json:"ephemeral,omitempty"` // Its machines are retired when they are offline for so long.
	Pool      string `json:"pool,omitempty"`
}

// TokenOf converts a token. secret is empty unless the token was just created.
func TokenOf(secret string, t *apipb.Token) Token {
	var ephemeral string
	if ms := t.GetEphemeralMs(); ms > 0 {
		ephemeral = phrase.Duration(time.Duration(ms) * time.Millisecond)
	}
	return Token{
		Token: secret, ID: t.GetId(), Name: t.GetName(), Role: t.GetRole(), Uses: t.GetUses(), Used: t.GetUsed(),
		Expires: TimeOfMs(t.GetExpiresMs()), Replace: t.GetReplace(), Networks: t.GetNetworks(), CreatedBy: t.GetCreatedBy(),
		Labels: t.GetLabels(), Ephemeral: ephemeral, Pool: t.GetPool(), LostRight: t.GetLostRight(),
	}
}

// Revocation is the JSON list of everything that a revocation ends.
type Revocation struct {
	DryRun       bool     `json:"dry_run"`
	Revoked      []string `json:"revoked"`  // serial numbers
	List         uint64   `json:"list"`     // 0: there is no new list
	Unlisted     bool     `json:"unlisted"` // so far only this overlord refuses the certificates
	Tokens       []string `json:"tokens"`   // ids
	Requests     []string `json:"requests"` // fingerprints
	Nodes        string   `json:"nodes"`    // folded
	Jobs         []string `json:"jobs"`
	Streams      uint64   `json:"streams"`
	Machines     string   `json:"machines"`           // folded; below a sub-overlord
	OtherSerials []string `json:"other_serials"`      // stay valid
	SharedTokens []string `json:"shared_tokens"`      // stay valid for other names
	SameKey      []string `json:"same_key,omitempty"` // other names of the key, which stay valid
	Groups       []string `json:"groups"`             // groups that lose the machine
	Rules        []string `json:"rules"`              // groups whose rules end

	Labels map[string]string `json:"labels,omitempty"` // The machine loses them.

	MayRun []Unreached `json:"may_run"` // machines that could not be told

	Steps []StoppedSteps `json:"steps,omitempty"` // Steps are the lists whose cleanup is skipped.

	Unrecorded bool `json:"unrecorded,omitempty"` // a restored store refuses the name's certificates when they appear
	Barred     bool `json:"barred,omitempty"`     // The name may no longer log in by single sign-on.

	Schedules       []string          `json:"schedules,omitempty"`
	SchedulesMayRun map[string]string `json:"schedules_may_run,omitempty"` // It has folded machines by schedule.

	Overlords string `json:"overlords,omitempty" csv:"optional"` // Overlords is folded, and has those below a sub-overlord.
	Untold    string `json:"untold,omitempty" csv:"optional"`    // Untold is folded, and has the unreachable part of its branch.

	Moved        []Moved `json:"moved,omitempty" csv:"optional"`
	MayHaveMoved string  `json:"may_have_moved,omitempty" csv:"optional"` // MayHaveMoved is folded. Their keys stay valid elsewhere.
	KeyAtSite    string  `json:"key_at_site,omitempty" csv:"optional"`    // It is that of a site's machine.
}

// Moved is a removed machine that keeps its key, because it works at another overlord.
type Moved struct {
	Name     string `json:"name"`
	Overlord string `json:"overlord"`
}
