package upgrade

import (
	"encoding/hex"
	"time"

	"dominion/blob"
)

// The methods of an upgrade.
const (
	MethodUpgrade = "agent.upgrade"
	MethodProgram = "agent.program"
)

// MaxProgram limits the size of a program, in bytes.
const MaxProgram = 1 << 30

// Input is the input of agent.upgrade.
type Input struct {
	Programs     map[string]string `json:"programs" doc:"digest of the new program, by architecture: amd64, arm64" required:"true" min:"1" max:"32"`
	Manifest     string            `json:"manifest" doc:"digest of the manifest that lists the programs" required:"true" pattern:"sha256:[0-9a-f]{64}"`
	ManifestSize int64             `json:"manifest_size" doc:"size of the manifest in bytes" required:"true" min:"1" max:"65536"`
	WaitIdle     time.Duration     `json:"wait_idle" doc:"how long to wait for other jobs to finish" default:"5m" min:"0s" max:"24h"`
	EndStreams   bool              `json:"end_streams" doc:"when wait_idle has passed, close the terminals and tunnels that are still open, and upgrade anyway"`
	DryRun       bool              `json:"dry_run" doc:"only report whether the program would change"`
}

// Program is the output of agent.program.
type Program struct {
	Version      string `json:"version" doc:"version of the agent"`
	Architecture string `json:"architecture" doc:"amd64 or arm64"`
	Path         string `json:"path" doc:"where the program is installed"`
	Digest       string `json:"digest" doc:"digest of the running program"`
	Overlord     bool   `json:"overlord,omitempty" doc:"the agent is part of a sub-overlord"`
	Failure      string `json:"failure,omitempty" doc:"why the last upgrade failed and was rolled back to this program"`
	EndsStreams  bool   `json:"ends_streams,omitempty" doc:"whether this agent supports the argument end_streams of agent.upgrade"`
}

// FileName returns the name under which a program is uploaded.
func FileName(d blob.Digest) string { return hex.EncodeToString(d[:]) }
