package cli

import (
	"os"
	"strings"
	"testing"

	"dominion/call"
	"dominion/module"
)

func TestPublicKeyIsReadFromFileAndPrivateKeyIsNot(t *testing.T) {
	versions := []module.Schema{{Name: "user.key_add", Fields: []module.Field{{Name: "key", Type: "string"}}}}
	for file, want := range map[string]string{
		"ssh-ed25519 AAAA ann\r\n":                    `{"key":"ssh-ed25519 AAAA ann"}`,
		"-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n": "",
	} {
		got, err := ParseWords(t.Context(), strings.NewReader(file), versions, []string{"key=@-"})
		if string(got) != want || (err != nil) != (want == "") {
			t.Errorf("ParseWords(%q) = %s, %v; want %q", file, got, err, want)
		}
	}
}

func TestFieldsFromFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"f": "@x\n\n", "windows": "\ufeffpw\r\n", "binary": "\xff\xfe\x00", "large": strings.Repeat("x", call.MaxArgs+1)} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	versions := []module.Schema{
		{Name: "m.m", Fields: []module.Field{
			{Name: "data", Type: "bytes"},
			{Name: "text", Type: "string"},
			{Name: "password", Type: "string", Secret: true},
			{Name: "env", Type: "map[string]string", Secret: true},
		}},
		{Name: "m.m", Fields: []module.Field{{Name: "text", Type: "bytes"}}},
	}
	for words, want := range map[string]string{
		"data=@f":             `{"data":"@x\n\n"}`,
		"data=@binary":        `{"data":{"base64":"//4A"}}`,
		"data=@@f":            `{"data":"@f"}`,
		"@f text=@f":          `{"data":"@f","text":"@f"}`,
		"password=@f":         `{"password":"@x\n"}`,
		"password=@windows":   `{"password":"pw"}`,
		"password=@-":         `{"password":"piped"}`,
		"env=A=@- env=B=@@b":  `{"env":{"A":"piped","B":"@b"}}`,
		"data=@- password=@-": "only one field can read standard input",
		"data=@nosuch":        "open nosuch: no such file or directory; use @@",
		"password=@hunter2":   "cannot read the file named after the @: no such file or directory; use @@",
		"data=@large":         "for larger files, use dominion copy",
	} {
		got, err := ParseWords(t.Context(), strings.NewReader("piped\n"), versions, strings.Fields(words))
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && string(got) != want {
			t.Errorf("parseWords(%s) = %s, %v; want %s", words, got, err, want)
		}
	}
	if got, err := module.ParseArgsOf(versions, []string{"data=@f"}); err != nil || string(got) != `{"data":"@f"}` {
		t.Errorf("the library gives %s, %v; want the word itself", got, err)
	}
}
