package access

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaPolicy,
		`{"digest":"d","since":"2026-01-02T03:04:05Z","limits_reading":true}`)
	metatest.CheckReleased(t, metaLimits, `{"calls":true,"reading":true}`)
}
