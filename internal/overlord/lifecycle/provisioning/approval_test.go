package provisioning

import (
	"strings"
	"testing"

	"dominion/internal/provision"
)

func TestNodeIsHeldIfItsApproverHasLostTheRight(t *testing.T) {
	t.Parallel()
	s := newScene(t)
	s.become("node.add", "token.create")
	_, err := s.prov.service.Add(t.Context(), "operator/ann", provision.Spec{Name: "n2", HWAddr: "52:54:00:00:00:99"})
	s.must(err)
	s.must(s.checkApproval(t.Context(), "n2"))

	s.become("node.add")
	s.must(s.checkApproval(t.Context(), "n1")) // Root has added it.
	_, _, err = s.nodeToken(t.Context(), "n2")
	if err == nil || !strings.Contains(err.Error(), "ann no longer has the right token.create") {
		t.Errorf("nodeToken = %v; want a refusal", err)
	}
	if n, err := s.Storage.DB.Node(t.Context(), "n2"); err != nil || !n.Approved.IsZero() {
		t.Errorf("the node is %+v, %v; want it to wait for an approval", n, err)
	}
}
