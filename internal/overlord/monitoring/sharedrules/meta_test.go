package sharedrules

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaRules.At("g"),
		`{"body":"AQ==","signature":"Ag==","cert":"Aw==","revoked":true}`)
}
