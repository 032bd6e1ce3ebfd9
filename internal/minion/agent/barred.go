package agent

import (
	"slices"

	"dominion/call"
)

// An overlord that cannot store a cancellation bars the order where it has not arrived yet. Otherwise a standby host,
// which knows only the store, would go on with it.

// maxBarred is how many barred orders an agent remembers. The oldest makes room.
const maxBarred = 256

type barredOrder struct {
	Overlord string `json:"overlord"`
	Job      string `json:"job"`
}

func (a *Agent) listBarred() []barredOrder {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.barred
}

func (a *Agent) barOrder(overlord string, job call.JobID) {
	a.saving.Lock()
	defer a.saving.Unlock()
	barred := append(slices.Clone(a.listBarred()), barredOrder{Overlord: overlord, Job: job.String()})
	barred = barred[max(0, len(barred)-maxBarred):]

	a.mu.Lock()
	a.barred = barred
	a.mu.Unlock()
	keepFile(a, fileBarred, barred)
}

// IsBarred reports whether an overlord, or one that shares its store, has cancelled an order before sending it.
func (a *Agent) IsBarred(overlord string, job call.JobID) bool {
	id := job.String()
	return slices.ContainsFunc(a.listBarred(), func(b barredOrder) bool {
		return b.Job == id && (b.Overlord == overlord || a.shares(b.Overlord, overlord))
	})
}
