package settings

import (
	"fmt"
	"strings"
	"testing"
)

func TestNetworkKeys(t *testing.T) {
	from := func(texts ...string) Config { return Config{ProxyProtocolFrom: texts} }
	got := fmt.Sprint(from("10.0.0.0/28", "::1", "::ffff:192.0.2.1").Balancers())
	if got != "[10.0.0.0/28 ::1/128 192.0.2.1/32]" {
		t.Errorf("Balancers() = %s", got)
	}
	parent := Config{Parent: "top", Pin: "sha256:" + strings.Repeat("0", 64), ParentProxy: "http://ann:s3cret@proxy"}
	for want, c := range map[string]Config{
		`"lb1" is not an IP address`:                 from("lb1"),
		"any client claim any address":               from("0.0.0.0/0"),
		"parent_proxy: this setting requires parent": {ParentProxy: "proxy:3128"},
		"in parent_proxy_login_file":                 parent,
	} {
		c.Name = "dc1"
		if err := c.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check() = %v; want %q", err, want)
		}
	}
}
