package storage

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaBinding.At("a"),
		`{"account":"a","barred":"b","lifted":["1"],"used":{"t":2}}`)
	metatest.CheckReleased(t, metaBound.At("f"), `{"log":"l","via":["dc1"]}`)
	metatest.CheckReleased(t, metaListed.At("g"), `db1,web[01-20]`)
	metatest.CheckReleased(t, metaListed.At("g"), ``)
	metatest.CheckReleased(t, metaRename.At("j"),
		`{"job":"j","operator":"a","old":"m1","new":"m2","stage":"done","at":"2026-01-02T03:04:05Z",`+
			`"peer":"p","above":true,"old_key":"k","new_key":"l"}`)
}
