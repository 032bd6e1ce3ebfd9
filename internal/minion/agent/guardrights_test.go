package agent

import (
	"testing"

	"dominion/call"
)

// A site of the last release still serves a parent that knows nothing of these rights.
func TestFurtherRightsMustBeJudgedOnTheWay(t *testing.T) {
	for _, tt := range []struct {
		method, args string
		want         call.Code
	}{
		{"file.write", `{"path":"/a"}`, call.OK},
		{"file.write", `{"path":"/a","validate":"true"}`, call.Denied},
		{"package.install", `{"names":["/a.deb"]}`, call.Denied},
		{"network.http", `{}`, call.Denied},
	} {
		d := verdict{order: &call.Order{Method: tt.method}, args: []byte(tt.args)}
		if err := d.checkGuardRights(false); call.CodeOf(err) != tt.want {
			t.Errorf("%s %s gives %v; want %s", tt.method, tt.args, err, tt.want)
		}
		if err := d.checkGuardRights(true); err != nil {
			t.Errorf("%s %s gives %v, although it was judged", tt.method, tt.args, err)
		}
	}
}
