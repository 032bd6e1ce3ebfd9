package console

import (
	"regexp"
	"strings"
	"testing"

	"dominion/internal/overlord/overlordtest"
	"dominion/internal/testing/fleettest"
	"dominion/internal/text/nameset"
)

func TestPlainTextFindsTheLineOfItsOrder(t *testing.T) {
	long := strings.Repeat("/a.b", 100)
	for _, c := range []struct {
		text, line string
		isFound    bool
	}{
		{"ls /tmp/*", "command.run ls '/tmp/*'", true},
		{`echo "a  b"`, "command.run echo 'a  b'", true},
		{"name='nginx'", "service.restart name=nginx", true},
		{"a.c", "command.run abc", false},
		{"rm -r", "command.run rm file -r", false},
		{"(", "command.run true (user=bob)", true},
		{"'", "command.run true", false},
		{"sudo dominion --context lab run --shell 'web*' uptime", "command.shell script=uptime", true},
		{"dominion call db1 service.restart nginx --batch 1", "service.restart name=nginx", true},
		{"dominion call db1 service.restart nginx", "service.restart name=sshd", false},
		{"dominion call db1 file.write path=/f content='@FILE'", "file.write path=/f content=***", true},
		{"cat " + long + " x", "command.run cat " + long + " x", true},
		{strings.Repeat("word ", 100), strings.Repeat("word ", 100), true},
	} {
		pattern := buildPattern(c.text)
		if got := regexp.MustCompile(pattern).MatchString(c.line); got != c.isFound || len(pattern) > maxPattern {
			t.Errorf("%q becomes %q, which finds %q: %t; want %t", c.text, pattern, c.line, got, c.isFound)
		}
	}
}

// The text m01 finds each job of that machine, and also each job that only names it in an argument.
func TestPagesOfASearchShowEachJobOnce(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, 2)
	const wanted = jobsPerPage + 4
	for range wanted / 2 {
		for _, machine := range []string{"m01", "m02"} {
			overlordtest.Results(t, f.Conn, machine, "file.stat", map[string]any{"path": "/m01"})
		}
	}
	overlordtest.Results(t, f.Conn, "m02", "test.ping", nil)

	v := startConsole(t, Options{Conn: f.Conn})
	for first, row := range map[string]string{"/jobs?q=m01": `id="job-\S+"`, "/audit?action=order&q=m01": `id="record-\d+"`} {
		var rows []string
		for next := []string{"", first}; next != nil; {
			_, body := v.get(next[1])
			rows = append(rows, regexp.MustCompile(row).FindAllString(body, -1)...)
			next = regexp.MustCompile(`href="([^"]*)" data-key="]"`).FindStringSubmatch(body)
		}
		if len(rows) != wanted || len(nameset.Sort(rows)) != wanted {
			t.Errorf("the pages of %s have %d rows: %q; want %d different ones", first, len(rows), rows, wanted)
		}
	}
}
