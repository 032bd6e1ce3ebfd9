package callargs

import (
	"cmp"
	"testing"
)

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

func TestSafeChoiceIsImpliedUnlessTheArgumentsChoose(t *testing.T) {
	for _, tt := range []struct{ method, args, want string }{
		{"copy.put", `{"reload":["nftables.service"]}`, `{"must_reconnect":true,"reload":["nftables.service"]}`},
		{"file.write", `{"restart":["a","networking"]}`, `{"must_reconnect":true,"restart":["a","networking"]}`},
		{"file.replace", `{"apply":"netplan apply"}`, `{"apply":"netplan apply","must_reconnect":true}`},
		{"copy.put", `{"apply":"netplan apply","must_reconnect":false}`, ""},
		{"copy.put", `{"reload":["nginx"]}`, ""},
		{"service.stop", `{"name":"ssh"}`, `{"name":"ssh","triggers":true}`},
		{"service.stop", `{"name":"ssh","triggers":false}`, ""},
		{"file.append", `{"content":"a"}`, `{"content":"a\n"}`},
		{"file.append", `{"content":"a\n"}`, ""},
		{"file.append", `{"content":"a","exact":true}`, ""},
		{"file.append", `{"content":{"base64":"YQ=="}}`, ""},
		{"file.write", `{"content":"a"}`, ""},
	} {
		got, err := AddDefaults(tt.method, []byte(tt.args))
		if want := cmp.Or(tt.want, tt.args); string(got) != want || err != nil {
			t.Errorf("AddDefaults(%s, %s) = %s, %v; want %s", tt.method, tt.args, got, err, want)
		}
	}
}
