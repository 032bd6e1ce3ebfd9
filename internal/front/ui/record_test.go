package ui

import (
	"strings"
	"testing"

	"dominion/api/apipb"
	"dominion/internal/front/document"
)

func TestRecords(t *testing.T) {
	doc := document.RecordOf(&apipb.AuditRecord{Index: 7, Body: []byte{0xff}, LeafHash: []byte{1}})
	if doc.Problem == "" || doc.LeafHash != "01" {
		t.Errorf("a damaged leaf gives %+v; want a problem", doc)
	}
	if l := RecordLine(doc); !strings.Contains(l, "DAMAGED") {
		t.Errorf("RecordLine = %q; want it to say DAMAGED", l)
	}
}
