package calls

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestOnlyAFilterWithoutAFileNeedsInput(t *testing.T) {
	for script, want := range map[string]bool{
		"tee /etc/a":               true,
		"cd /etc && cat >a":        true,
		"base64 -d | tar x":        true,
		"sudo sed 's/a/b/' >f":     true,
		"cp /dev/stdin /etc/a":     true,
		"dd of=/etc/a":             true,
		"crontab -u ann -":         true,
		"psql shop":                true,
		"perl -pe s/a/b/ >f":       true,
		"jq -r .a >f":              true,
		"iconv -f latin1 >f":       true,
		"envsubst >f":              true,
		"perl -pi -e s/a/b/ f":     false,
		"iconv -f latin1 /a >f":    false,
		"jq -n 1":                  false,
		"echo a | tee /etc/a":      false,
		"cat >a <<E\nx\nE":         false,
		"{ sort; uniq; } <a":       false,
		`cat "$f"; tail -n 3 a`:    false,
		"grep -c x /etc/a":         false,
		"awk 'BEGIN {}' /dev/null": false,
		"psql shop -c 'select 1'":  false,
		"bash --version":           false,
		"tar cf - /etc | wc -c":    false,
	} {
		args, _ := json.Marshal(map[string]string{"script": script})
		if got := NeedsInput(args); got != want {
			t.Errorf("NeedsInput(%q) = %t", script, got)
		}
	}
}

func TestWrappedFilterNeedsInputToo(t *testing.T) {
	for line, want := range map[string]bool{
		"sudo|-n|-u|root|tee|f":    true,
		"timeout|5s|env|A=b|tee|f": true,
		"sh|-c|cat >f":             true,
		"sudo|bash|-c|cd /; tee f": true,
		"sudo|apt|install|patch":   false,
		"sudo|-u|tee|id":           false,
		"sh|-c|echo a >f; cat f":   false,
		"env":                      false,
	} {
		args, _ := json.Marshal(map[string][]string{"argv": strings.Split(line, "|")})
		if got := NeedsInput(args); got != want {
			t.Errorf("NeedsInput(%q) = %t", line, got)
		}
	}
}

func TestUnknownProgramThatReplacesAFileMayNeedInput(t *testing.T) {
	for script, want := range map[string]bool{
		"openssl enc -d >/etc/a":           true,
		"cd /etc && ./render >|a":          true,
		"render | gzip >a.gz":              true,
		`"$filter" >"$file"`:               true,
		"{ echo head; render; } >a":        true,
		"sudo sh -c 'render >a'":           true,
		`sh -c "render >a"`:                true,
		"nice render -x >a":                true,
		"tee a":                            true,
		"render":                           false,
		"render >>log":                     false,
		"render >/dev/null 2>errors":       false,
		"render <template >a":              false,
		"echo a | render >a":               false,
		"mkdir -p d && echo $(date) >d/a":  false,
		"pg_dump shop | gzip >shop.sql.gz": false,
		"head -n 5 >a":                     true,
		"sed -e s/a/b/ -e s/c/d/ >a":       true,
		"awk -F , '{print $1}' >a":         true,
		"cat /a - >b":                      true,
		"render | sudo tee a >/dev/null":   true,
		"sed s/a/b/ /a >b; ip a >c":        false,
		"cat /a /b >c; : >a":               false,
	} {
		args, _ := json.Marshal(map[string]string{"script": script})
		if got := MayNeedInput(args); got != want {
			t.Errorf("MayNeedInput(%q) = %t", script, got)
		}
	}
}
