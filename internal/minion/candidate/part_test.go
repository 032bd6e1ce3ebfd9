package candidate

import (
	"testing"

	"dominion/call"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/wire/session"
)

func TestClusterArgsRefused(t *testing.T) {
	t.Parallel()
	without, _ := parttest.New(t).Connect("")
	_, err := without.Own(session.MethodCluster, []byte("{}"))
	WantErrorCode(t, err, call.NotFound)

	with, _ := parttest.New(t, Part(Off)).Connect("")
	_, err = with.Own(session.MethodCluster, []byte("noise"))
	WantErrorCode(t, err, call.Invalid)
}

func TestFailedPieceOfClusterDataIsAnError(t *testing.T) {
	t.Parallel()
	m := parttest.New(t)
	m.Connect(session.MethodClusterData, ErrFault, "[]")
	for _, says := range []string{ErrFault.Error(), "the response to"} {
		_, err := newPull(m.FindLink("dc1"))(t.Context(), nil, 0)
		WantError(t, err, says)
	}
	WantNil(t, m.Ask(t.Context(), "dc1", session.MethodClusterData, nil, new([]int)))
}
