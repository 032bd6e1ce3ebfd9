package hostroot

import "testing"

func TestPathMovesOnlyWithARoot(t *testing.T) {
	if got := Path(t.Context(), "/etc/x"); got != "/etc/x" {
		t.Errorf("Path = %q; want /etc/x", got)
	}
	if got := Path(With(t.Context(), "/tmp/root"), "/etc/x"); got != "/tmp/root/etc/x" {
		t.Errorf("Path = %q; want /tmp/root/etc/x", got)
	}
}
