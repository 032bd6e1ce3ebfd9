package scheduler

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaTree,
		`{"receipts":{"dc1":{"machines":"m1"}},`+
			`"offer":{"grants":[],"finish":["s"],"now":"2026-01-02T03:04:05Z","sure":true}}`)
}
