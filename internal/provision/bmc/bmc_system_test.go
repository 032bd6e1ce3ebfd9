//go:build system

package bmc

import (
	"testing"

	"dominion/internal/provision/bmc/bmctest"
)

func TestActionsByIPMI(t *testing.T) { checkActions(t, bmctest.IPMI(t), "refuses the user") }
