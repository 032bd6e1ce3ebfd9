package provisioning

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaPower.At("n1"), `cycling n1`)
	metatest.CheckReleased(t, metaPower.At("n1"), `left off n1`)
}
