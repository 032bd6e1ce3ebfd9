package jobs

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaStops.At("j"),
		`{"job":"j","order":"o","kind":"terminal","operator":"a","method":"a.b",`+
			`"starts":"2026-01-02T03:04:05Z","until":"2026-01-02T03:04:05Z","from_parent":true,`+
			`"refused":[{"code":1,"detail":"d","machines":"m1"}],"open":{"":"m1"}}`)
}
