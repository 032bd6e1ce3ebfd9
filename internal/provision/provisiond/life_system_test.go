//go:build system

package provisiond

import (
	"testing"

	"dominion/internal/provision/bmc/bmctest"
)

func TestHangingNodeIsCycledByIPMI(t *testing.T) { cycleHangingNode(t, bmctest.IPMI(t)) }
