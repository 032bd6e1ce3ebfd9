//go:build system

package minion

import (
	"testing"

	"dominion/internal/fleettest/night"
)

// The long form of TestRandomCrashes.
func TestFleetRandomCrashes(t *testing.T) { randomCrashes(t, night.Or(300, 1000)) }
