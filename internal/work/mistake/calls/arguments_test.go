package calls

import (
	"strings"
	"testing"
)

func TestArgumentsThatDestroyMoreAreMistakes(t *testing.T) {
	isFile := func(name string) bool { return name == "motd" }
	for _, tt := range []struct{ method, args, want string }{
		{"file.write", `{"content": ""}`, "note: file.write: content is empty"},
		{"file.write", `{"content": "", "new": true}`, ""},
		{"file.write", `{"content": "@motd"}`, "is not read"},
		{"file.write", `{"content": "contnet=@motd"}`, "is not read"},
		{"file.write", `{"content": "src=motd"}`, "src is not a field"},
		{"file.append", `{"content": "line=foo\n"}`, "line is not a field"},
		{"file.append", `{"content": "-\n"}`, "is a dash"},
		{"file.write", `{"content": "source=a\nport=1\n"}`, ""},
		{"file.write", `{"content": "@admins"}`, ""},
		{"file.write", `{"content": {"base64": "/w=="}}`, ""},
		{"file.write", `{"content": "a", "sha256": ""}`, "sha256 is empty"},
		{"file.append", `{"content": "@-"}`, "is not read"},
		{"file.append", `{"content": "source=a"}`, ""},
		{"file.block", `{}`, "lines are removed"},
		{"file.block", `{"absent": true}`, ""},
		{"file.download", `{"sha256": ""}`, "not verified"},
		{"file.remove", `{"path": "/srv/", "recursive": true}`, "/srv is removed"},
		{"file.remove", `{"path": "/srv//data", "recursive": true}`, "/srv/data is removed"},
		{"file.remove", `{"path": "/srv/app", "recursive": true}`, ""},
		{"file.remove", `{"path": "/srv/app/"}`, ""},
		{"package.upgrade", `{"names": []}`, "all packages"},
		{"package.upgrade", `{}`, ""},
		{"track.accept", `{"paths": []}`, "all files"},
		{"process.match", `{"name": "", "user": "www-data"}`, "name is empty"},
		{"process.match", `{"user": "www-data"}`, ""},
		{"command.run", `{"user": ""}`, "usually root"},
		{"service.stop", `{"name": "dominion-minion.service"}`, "this stops the agent"},
		{"service.disable", `{"name": "dominion-minion"}`, "this stops the agent"},
		{"service.restart", `{"name": "dominion-minion"}`, ""},
		{"package.remove", `{"names": ["vim", "dominion"]}`, "this stops the agent"},
		{"package.remove", `{"names": ["python3-dominion"]}`, ""},
	} {
		texts, notes := findArgumentMistakes(tt.method, []byte(tt.args), isFile)
		got := strings.Join(texts, "\n")
		if notes != nil {
			got += "note: " + notes[0]
		}
		if !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("findArgumentMistakes(%s, %s) = %q; want %q", tt.method, tt.args, got, tt.want)
		}
	}
}
