package user

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestKeyFilesAreFoundInEveryBlock(t *testing.T) {
	for _, tt := range []struct {
		name, config, included string
		want                   []string
		dependsOnConnection    bool
	}{
		{name: "comments", config: "#AuthorizedKeysFile a\nAuthorizedKeysFile b # c", want: []string{"b"}},
		{name: "spellings", config: "\tauthorizedkeysfile = \"a\" b\r\n", want: []string{"a", "b"}},
		{name: "an account", config: "Match User ann\nAuthorizedKeysFile a", want: []string{"a"}},
		{
			name: "a port", config: "Match User ann LocalPort=22\nAuthorizedKeysFile a",
			want: []string{"a"}, dependsOnConnection: true,
		},
		{name: "after a block", config: "Match Address ::1\nMatch all\nAuthorizedKeysFile a", want: []string{"a"}},
		{
			name: "included in a block", config: "Match Host a\nInclude DIR/*.conf",
			included: "Match all\nAuthorizedKeysFile a", want: []string{"a"}, dependsOnConnection: true,
		},
		{
			name: "after an included block", config: "Include DIR/*.conf\nAuthorizedKeysFile a",
			included: "Match Host a", want: []string{"a"},
		},
	} {
		dir := t.TempDir()
		writeConfig(t, dir+"/config", strings.ReplaceAll(tt.config, "DIR", dir))
		writeConfig(t, dir+"/more.conf", tt.included)

		got := newSSHDConfig()
		err := got.readFile(dir+"/config", false, 0)
		hasFiles := slices.Equal(splitWords(got.values[keywordFiles]...), tt.want)
		if err != nil || !hasFiles || got.dependsOnConnection[keywordFiles] != tt.dependsOnConnection {
			t.Errorf("%s: got %+v, %v; want %q, %t", tt.name, got, err, tt.want, tt.dependsOnConnection)
		}
	}
}

func TestConfigurationThatIncludesItselfIsAnError(t *testing.T) {
	file := t.TempDir() + "/config"
	writeConfig(t, file, "Include "+file+" "+file)

	config := newSSHDConfig()
	if err := config.readFile(file, false, 0); err == nil {
		t.Error("readFile succeeds; want an error")
	}
}

func TestOptionsAreReadFromTheTitleOfAListener(t *testing.T) {
	const idle = " [listener] 0 of 10-100 startups"
	for title, want := range map[string]string{
		"sshd: /usr/sbin/sshd -D" + idle:                                  "",
		"sshd: /usr/sbin/sshd -D -o AuthorizedKeysFile /a /b -p 2" + idle: "-oAuthorizedKeysFile /a /b",
		"/usr/sbin/sshd -Def /etc/a-b -oCiphers=x-y":                      "-f/etc/a-b|-oCiphers=x-y",
		"sshd: ann -f /x [priv]":                                          "no listener",
	} {
		got := "no listener"
		if match := listenerTitle().FindStringSubmatch(title); match != nil {
			got = strings.Join(parseConfigOptions(match[1]), "|")
		}
		if got != want {
			t.Errorf("%s: got %q; want %q", title, got, want)
		}
	}
}

func FuzzSSHDConfiguration(f *testing.F) {
	f.Add("Match Address ::1\nAuthorizedKeysCommand /bin/x \"a b\" -o 'c")
	f.Fuzz(func(t *testing.T, text string) {
		for _, option := range parseConfigOptions(text) {
			if len(option) < 3 || option[:2] != "-f" && option[:2] != "-o" {
				t.Fatalf("%q has the option %q", text, option)
			}
		}
		if strings.Contains(strings.ToLower(text), "include") {
			return
		}
		config := newSSHDConfig()
		if err := config.addText(text, false, 0); err != nil {
			t.Fatal(err)
		}
		splitWords(config.values[keywordCommand]...)
	})
}

func writeConfig(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
