package ansible_test

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dominion/internal/deploy/install/ansible"
)

// writeFiles returns a new folder with these files.
func writeFiles(t testing.TB, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600), os.Chmod(dir, 0o700))
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func noEnv(string) string { return "" }

func TestTemplateThatOnlyAnsibleCanFillSkipsItsHost(t *testing.T) {
	doubling := "a0: ''"
	for i := 1; i < 12; i++ {
		doubling += fmt.Sprintf(", a%d: '%s{{a%d}}{{a%[3]d}}'", i, strings.Repeat("x", 100), i-1)
	}
	for _, vars := range []string{
		"ansible_host: '{{ ip }}'",
		"ansible_host: '{{ ip | trim }}', ip: b",
		"ansible_host: '{{ ip }}{% if x %}', ip: b",
		"ansible_host: '{{ ip }}', ip: [b]",
		"ansible_host: '{{ ip }}', ip: '{{ ansible_host }}'",
		"ansible_host: '{{ ip }}', ip: !vault $ANSIBLE_VAULT;1.1",
		"ansible_host: '{{ a11 }}', " + doubling,
	} {
		inv, err := ansible.Parse("hosts.yml", []byte("all: {hosts: {a: {"+vars+"}}}"), "", ansible.Project{})
		if err != nil {
			t.Fatal(err)
		}
		if c, err := inv.Hosts[0].Connection(); err == nil || !strings.Contains(err.Error(), "set it to a plain "+
			"value") {
			t.Errorf("the connection with %.80s = %.80v, %v; want an error", vars, c.Address, err)
		}
	}
}

func TestPasswordOfSuIsNotForSudo(t *testing.T) {
	for _, tt := range []struct{ vars, setting, want string }{
		{"ansible_become_method=su", "", "su/"},
		{"", "su", "su/"},
		{"ansible_become_method=ansible.builtin.sudo", "su", "/p"},
		{"ansible_become_method=doas ansible_sudo_pass=s", "", "doas/s"},
	} {
		text := []byte("a ansible_become_pass=p " + tt.vars)
		inv, err := ansible.Parse("hosts", text, "", ansible.Project{BecomeMethod: tt.setting})
		if err != nil {
			t.Fatal(err)
		}
		if c, _ := inv.Hosts[0].Connection(); c.OtherBecome+"/"+c.SudoPassword != tt.want {
			t.Errorf("%+v gives %+v", tt, c)
		}
	}
}

func TestWhatIsLeftOutGetsOneWarningOfEachKind(t *testing.T) {
	files := map[string]string{
		"aws.yml":   "plugin: aws_ec2",
		"hosts.ini": "web[1:48]",
		"more.yml":  "db: {host: db1, description: back}",
	}
	for i := 1; i <= 48; i++ {
		files[fmt.Sprintf("host_vars/web%d/vault", i)] = "$ANSIBLE_VAULT;1.1;AES256\n3132"
	}
	dir := writeFiles(t, files)
	inv, err := ansible.ParseFolder(dir, ansible.Project{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	want := regexp.MustCompile(`^.*aws.yml: the file belongs to a dynamic inventory; convert it with Ansible.*
.*more.yml: ignoring the unknown key "host" in the group "db" .*hosts.*; 1 more keys? .*
.*web1/vault is encrypted, so its variables are not used; 47 more files are encrypted$`)
	if got := strings.Join(inv.Warnings, "\n"); len(inv.Hosts) != 48 || !want.MatchString(got) {
		t.Errorf("%d hosts, and the warnings\n%s", len(inv.Hosts), got)
	}
}

func TestSettings(t *testing.T) {
	const config = "[defaults]\nremote_user=root\nremote_port = 2\nprivate_key_file = keys/a\n" +
		"[privilege_escalation]\nbecome_method = su\n[ssh_connection]\nssh_args = -C -o ControlMaster=auto\n"
	for _, tt := range []struct {
		name, config string
		env          map[string]string
		mode         os.FileMode
		want         string
	}{
		{"the file", config, nil, 0o700, "{DIR root 2 DIR/keys/a su []}"},
		{"from Windows", "\ufeff" + strings.ReplaceAll(config, "\n", "\r\n"), nil, 0o700, "{DIR root 2 DIR/keys/a su []}"},
		{"the environment wins", config, map[string]string{"ANSIBLE_REMOTE_USER": "me"}, 0o700, "{DIR me 2 "},
		{"another file", config, map[string]string{"ANSIBLE_CONFIG": os.DevNull}, 0o700, "{DIR     []}"},
		{"a jump host", config + "  -J gate\n", nil, 0o700, "[DIR/ansible.cfg: ssh_args is ignored; see"},
		{"a public folder", config, nil, 0o777, "{     [the current directory is world-writable, so ./ansible.cfg is"},
		{"a mistake", "[defaults]\nremote_user root", nil, 0o700, "DIR/ansible.cfg:2: expected [SECTION]"},
	} {
		dir := writeFiles(t, map[string]string{"ansible.cfg": tt.config, "home/.ansible.cfg": ""})
		os.Chmod(dir, tt.mode)
		env := func(key string) string {
			return cmp.Or(tt.env[key], map[string]string{"HOME": filepath.Join(dir, "home")}[key])
		}
		if got := strings.ReplaceAll(fmt.Sprint(ansible.LoadProject(dir, env)), dir, "DIR"); !strings.Contains(got, tt.want) {
			t.Errorf("%s: %s; want %s", tt.name, got, tt.want)
		}
	}
}

func FuzzSettings(f *testing.F) {
	f.Add("[defaults]\nremote_user = 'root' ; a\n  more\n[ssh_connection]\nssh_args: \"\n")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := ansible.LoadProject(writeFiles(t, map[string]string{"ansible.cfg": text}), noEnv)
		if err == nil && strings.Contains(p.User+p.Port, "\n") {
			t.Fatalf("%q gives %+v", text, p)
		}
	})
}
