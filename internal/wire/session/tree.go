package session

import "encoding/json"

// MapDetail describes a machine beyond its name and state. Times are Unix milliseconds.
type MapDetail struct {
	SinceMs       int64           `json:"since_ms,omitempty"`
	LastSeenMs    int64           `json:"last_seen_ms,omitempty"`
	CertExpiresMs int64           `json:"cert_expires_ms,omitempty"`
	Version       string          `json:"version,omitempty"`
	Address       string          `json:"address,omitempty"`
	DialAddress   string          `json:"dial_address,omitempty"`
	Cloned        bool            `json:"cloned,omitempty"`
	Refusing      bool            `json:"refusing,omitempty"`
	Facts         json.RawMessage `json:"facts,omitempty"`
	FactsAtMs     int64           `json:"facts_at_ms,omitempty"`

	Labels      map[string]string `json:"labels,omitempty"`
	Maintenance *MapMaintenance   `json:"maintenance,omitempty"`
}

// MapMaintenance is the maintenance of a machine at its own overlord.
type MapMaintenance struct {
	SinceMs  int64  `json:"since_ms"`
	UntilMs  int64  `json:"until_ms"`
	Operator string `json:"operator"`
	Reason   string `json:"reason"`
	// HasBegun keeps the period in force at an overlord whose clock is behind. Only records have it.
	HasBegun bool `json:"begun,omitempty"`
}

// MapCensus describes machines by classes, so that its size depends on how much they differ.
type MapCensus struct {
	Names   string     `json:"names,omitempty"` // Names is folded.
	IsKnown bool       `json:"known,omitempty"` // IsKnown stands for the names of MapArgs.Known.
	Classes []MapClass `json:"classes"`
	// Runs has a varint for each run of sorted names in one class: (length - 1) * len(Classes) + the class's index.
	Runs []byte `json:"runs"`
}

// MapClass is what some machines have in common. Without MapResult.Detailed, only Alive and Ephemeral are set.
type MapClass struct {
	Alive       bool            `json:"alive,omitempty"`
	Ephemeral   bool            `json:"ephemeral,omitempty"`
	Version     string          `json:"version,omitempty"`
	Cloned      bool            `json:"cloned,omitempty"`
	Refusing    bool            `json:"refusing,omitempty"`
	Maintenance *MapMaintenance `json:"maintenance,omitempty"`
	LabelKeys   []string        `json:"label_keys,omitempty"` // LabelKeys is set only after MapArgs.Groups.
}

// MethodPings asks a sub-overlord to ping machines that are directly below it: PingsArgs, answered by PingsResult.
const MethodPings = "session.pings"

// MaxPings is how many machines one PingsArgs may name.
const MaxPings = 2000

// PingsArgs names the machines to ping, and the overlord that has them.
type PingsArgs struct {
	Path      []string `json:"path,omitempty"` // It is as in MapArgs.
	Names     []string `json:"names"`
	TimeoutMs uint64   `json:"timeout_ms"`
	Probe     bool     `json:"probe,omitempty"` // It asks for Pong.Probe.
}

// PingsResult has one Pong for each name, in their order.
type PingsResult struct {
	Pongs []Pong `json:"pongs"`
	// UptimeMs is how long the overlord of the machines has been running.
	UptimeMs uint64 `json:"uptime_ms,omitempty"`
}

// Pong is a machine's answer to a ping, or the reason why there is none.
type Pong struct {
	Code   uint32 `json:"code,omitempty"`
	Detail string `json:"detail,omitempty"`
	TookUs uint64 `json:"took_us,omitempty"`
	// Probe is the machine's answer to MethodProbe.
	Probe json.RawMessage `json:"probe,omitempty"`
}
