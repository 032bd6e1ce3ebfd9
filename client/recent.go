package client

import (
	"slices"
	"time"

	"dominion/api/apipb"
	"dominion/call"
)

// Recent is a piece of the output of a command that still runs. It requires WatchOptions.Recent or Options.Recent.
// The command does not wait for the reader, so bytes between two pieces may be missing. After a Resumed, bytes may
// come again. Offset shows both.
type Recent struct {
	Machine string
	Stream  string // "stdout" or "stderr"
	Offset  uint64 // of Data in the whole stream
	Data    []byte // at most 64 KiB
}

// NoRecent reports that the recent output of some machines cannot be had at present.
type NoRecent struct {
	Machines string // folded
	Reason   string
}

func (*Recent) event()   {}
func (*NoRecent) event() {}

// takeRecent checks recent output. It leaves out that of a machine whose result has overtaken it.
func (j *Job) takeRecent(m *apipb.Recent) (Event, error) {
	if m.GetProblem() != "" {
		return &NoRecent{Machines: m.GetMachines(), Reason: m.GetProblem()}, nil
	}
	name, stream := m.GetMachines(), m.GetStream()
	if _, ours := slices.BinarySearch(j.Names, name); !ours || stream != "stdout" && stream != "stderr" {
		const text = "the overlord sent output (stream %.80q, machine %.80q) that does not belong to this job"
		return nil, call.Errorf(call.Internal, text, stream, name)
	}
	if _, ok := j.awaited[name]; !ok {
		return nil, nil
	}
	return &Recent{Machine: name, Stream: stream, Offset: m.GetOffset(), Data: m.GetData()}, nil
}

// takeAccepted acts on what the overlord says about a stream that it has opened.
func (j *Job) takeAccepted(m *apipb.Accepted) {
	if ms := m.GetHeartbeatMs(); ms > 0 && j.stopHeartbeat == nil {
		j.stopHeartbeat = j.line.heartbeat(time.Duration(min(max(ms, 1000), 60_000))*time.Millisecond, j.newPulse())
	}
}
