package core

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaClock, `{"seen":"2026-01-02T03:04:05Z","left":5}`)
}
