package standbyhosts

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaAnnounced, `a:51235,[::1]:443`)
}
