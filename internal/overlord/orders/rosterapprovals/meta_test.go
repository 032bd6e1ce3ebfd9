package rosterapprovals

import (
	"testing"

	"dominion/internal/store/metatest"
)

func TestMetaValuesAreStoredAsReleased(t *testing.T) {
	metatest.CheckReleased(t, metaFindings,
		`{"faulty":[{"serial":1,"problem":"p","machines":"m1"}],"removed":{"a":["AQ=="]}}`)
}
