package orders

import (
	"strings"
	"testing"
)

func TestHabitsOfRsyncAndScpAreMistakes(t *testing.T) {
	for _, tt := range []struct{ from, name, to, want string }{
		{"conf/", "conf", "/etc/nginx/conf.d/", "go into /etc/nginx/conf.d/conf;"},
		{"build/.", "build", "/srv/app/", "go into /srv/app/build;"},
		{"./", "work", "/srv/app/", "go into /srv/app/work;"},
		{"nginx", "nginx", "/etc", "destination /etc/nginx for a subdirectory, or the source nginx/."},
		{"/", "/", "/srv/app", "every file on this computer"},
		{"nginx/.", "nginx", "/etc", ""},
		{"etc", "etc", "/etc", ""},
		{"site/", "site", "/srv/", ""},
		{"site/", "site", "/srv/site", ""},
		{"build", "build", "/srv/app", ""},
	} {
		got, isLikely := findMisplacedDirectory(tt.from, tt.name, tt.to)
		if !strings.Contains(got, tt.want) || isLikely != (tt.want != "") {
			t.Errorf("findMisplacedDirectory(%q, %q) = %q; want %q", tt.from, tt.to, got, tt.want)
		}
	}
}
