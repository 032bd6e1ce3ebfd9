package minion

import (
	"strings"
	"testing"
)

func TestConfigOfFunc(t *testing.T) {
	t.Parallel()
	good := Config{Name: "web1", Listen: ":51234", Func: Func{Enabled: true, ACLDir: "/etc/func/minion-acl.d"}}
	for _, tt := range []struct {
		name, want string
		change     func(*Config)
	}{
		{"good", "", func(*Config) {}},
		{"no port", "func: enabled: ", func(c *Config) { c.Listen, c.Overlords = "", []string{"dc1"} }},
		{"no lists", "func: acl_dir: ", func(c *Config) { c.Func.ACLDir = "" }},
		{"a relative path", "func: acl_dir: ", func(c *Config) { c.Func.ACLDir = "acl" }},
		{"off", "", func(c *Config) { c.Func = Func{ACLDir: "acl"} }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := good
			c.Root = t.TempDir()
			tt.change(&c)
			err := c.Check()
			if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.HasPrefix(err.Error(), tt.want)) {
				t.Errorf("Check = %v; want %q", err, tt.want)
			}
		})
	}
}
