package callargs

import "testing"

func TestLockMeansTheWholeAccountUnlessItIsTheSystems(t *testing.T) {
	for _, tt := range []struct{ method, args, want string }{
		{method: "user.lock", args: `{"name":"ann"}`, want: `{"account":true,"name":"ann"}`},
		{method: "user.unlock", args: `{"name":"ann"}`, want: `{"account":true,"name":"ann"}`},
		{method: "user.lock", args: `{"name":"ann","account":false}`, want: `{"name":"ann","account":false}`},
		{method: "user.lock", args: `{"name":"root","account":true}`, want: `{"name":"root","account":true}`},
		{method: "user.remove", args: `{"name":"ann"}`, want: `{"name":"ann"}`},
		{method: "user.lock", args: `{"name":"root"}`},
		{method: "user.unlock", args: `{"name":"_apt"}`},
	} {
		got, err := AddDefaults(tt.method, []byte(tt.args))
		if string(got) != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("AddDefaults(%s, %s) = %s, %v; want %s", tt.method, tt.args, got, err, tt.want)
		}
	}
}
