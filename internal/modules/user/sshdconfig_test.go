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

		var got namedKeyFiles
		err := got.readConfig(dir+"/config", false, 0)
		if err != nil || !slices.Equal(got.patterns, tt.want) || got.dependsOnConnection != tt.dependsOnConnection {
			t.Errorf("%s: got %+v, %v; want %q, %t", tt.name, got, err, tt.want, tt.dependsOnConnection)
		}
	}
}

func TestConfigurationThatIncludesItselfIsAnError(t *testing.T) {
	file := t.TempDir() + "/config"
	writeConfig(t, file, "Include "+file+" "+file)

	if err := new(namedKeyFiles).readConfig(file, false, 0); err == nil {
		t.Error("readConfig succeeds; want an error")
	}
}

func writeConfig(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
