package jobs

import (
	"testing"

	"dominion/internal/overlord/permissions/recheck"
)

func TestFinalReasonOverrulesCleanupInEitherOrder(t *testing.T) {
	t.Parallel()
	soft, revoked := stopReason{*recheck.ErrMaintenance, true}, stopReason{Error: *whyRevoked}
	cancelled, halted := stopReason{Error: *whyCancelled}, stopReason{Error: *recheck.ErrHalted}
	limited := stopReason{*whyCancelled, true}
	for _, tt := range [][3]stopReason{
		{soft, soft, soft},
		{soft, revoked, revoked},
		{soft, cancelled, limited},
		{soft, limited, limited},
		{soft, halted, halted},
		{limited, cancelled, limited},
		{limited, revoked, halted},
		{limited, halted, halted},
		{cancelled, revoked, halted},
	} {
		if one, other := tt[0].merge(tt[1], true), tt[1].merge(tt[0], true); one != tt[2] || other != tt[2] {
			t.Errorf("%v and %v give %v, and in reverse %v; want %v", tt[0], tt[1], one, other, tt[2])
		}
	}
}
