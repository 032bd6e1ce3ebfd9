package access

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaStanding, `{"lacks_copy":true,"lacks_own":true}`)
}
