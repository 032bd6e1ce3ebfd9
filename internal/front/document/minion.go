package document

import (
	"encoding/json"
	"time"

	"dominion/api/apipb"
)

// Minion is the JSON form of a machine. Times are RFC 3339 in UTC.
type Minion struct {
	Name        string          `json:"name"`
	Connected   bool            `json:"connected"`
	Since       *time.Time      `json:"since,omitempty"` // when the session began, or when it was lost
	LastSeen    *time.Time      `json:"last_seen,omitempty"`
	Version     string          `json:"version,omitempty"`
	Address     string          `json:"address,omitempty"`
	Fingerprint string          `json:"fingerprint,omitempty"`
	CertExpires *time.Time      `json:"cert_expires,omitempty"`
	DialAddress string          `json:"dial_address,omitempty"`
	Problem     string          `json:"problem,omitempty"`
	Facts       json.RawMessage `json:"facts,omitempty"`
	FactsAt     *time.Time      `json:"facts_at,omitempty"`
	Overlord    bool            `json:"overlord,omitempty"`  // a sub-overlord's own agent
	Cloned      bool            `json:"cloned,omitempty"`    // several machines use its key
	Ephemeral   bool            `json:"ephemeral,omitempty"` // it is retired when it stays offline

	Labels      map[string]string `json:"labels,omitempty"`
	Maintenance *Maintenance      `json:"maintenance,omitempty"`
}

// MinionOf converts a machine.
func MinionOf(m *apipb.Minion) Minion {
	d := Minion{
		Name: m.GetName(), Connected: m.GetConnected(), Since: TimeOfMs(m.GetSinceMs()), LastSeen: TimeOfMs(m.GetLastSeenMs()),
		Version: m.GetAgentVersion(), Address: m.GetAddress(), Fingerprint: m.GetFingerprint(), CertExpires: TimeOfMs(m.GetCertExpiresMs()),
		DialAddress: m.GetDialAddress(), Problem: m.GetProblem(), FactsAt: TimeOfMs(m.GetFactsAtMs()), Overlord: m.GetOverlord(), Cloned: m.GetCloned(),
		Labels: m.GetLabels(), Ephemeral: m.GetEphemeral(),
	}
	if len(m.GetFacts()) > 0 {
		d.Facts = Raw(m.GetFacts())
	}
	if p := m.GetMaintenance(); p != nil {
		since, until := time.UnixMilli(p.GetSinceMs()).UTC(), time.UnixMilli(p.GetUntilMs()).UTC()
		d.Maintenance = &Maintenance{
			Machine: d.Name, Since: since, Until: until, Operator: p.GetOperator(), Reason: p.GetReason(),
			Site: p.GetSite(),
		}
	}
	return d
}
