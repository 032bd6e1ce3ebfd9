package file

import (
	"encoding/json"
	"os"
	"testing"
)

func TestEditStaysInItsPartOfTheFile(t *testing.T) {
	const (
		ini   = "[a]\nport=1\n[b]\nport=2\nname=x\n[c]\n"
		match = "Match User backup\n  X11Forwarding yes\n"
		sshd  = "#X11Forwarding yes\n" + match
		block = "# BEGIN dominion\nUseDNS no\n# END dominion\n"
	)
	type args = map[string]any
	for name, c := range map[string]struct {
		file, old, method string
		args              args
		want, err         string
	}{
		"one section": {
			"f", ini, "replace",
			args{"pattern": "^port=", "content": "port=3", "after": `^\[b`, "before": `^\[`},
			"[a]\nport=1\n[b]\nport=3\nname=x\n[c]\n", "",
		},
		"the end of a section": {
			"f", ini, "append",
			args{"content": "name=x", "once": true, "after": `^\[a`, "before": `^\[`},
			"[a]\nport=1\nname=x\n[b]\nport=2\nname=x\n[c]\n", "",
		},
		"a heading limits the edit": {
			"f", ini, "replace",
			args{"pattern": "^name=", "content": "name=y", "add": true, "after": `^\[a`},
			"[a]\nname=y\nport=1\n[b]\nport=2\nname=x\n[c]\n", "",
		},
		"a Match limits the edit": {
			"sshd_config", "Match User a\n" + match, "append",
			args{"content": "  X11Forwarding yes", "once": true, "after": "User a"},
			"Match User a\n  X11Forwarding yes\n" + match, "",
		},
		"an indented line does not become global": {
			"sshd_config", match, "replace",
			args{"pattern": "X11", "content": "  X11Forwarding no", "add": true},
			match, "only in a Match block",
		},
		"right after a line": {
			"f", "a\r\nb", "append", args{"content": "c", "once": true, "after": "a"}, "a\r\nc\r\nb", "",
		},
		"after an unfinished line": {"f", "a", "append", args{"content": "c", "once": true, "after": "a"}, "a\nc\n", ""},
		"before nothing":           {"f", "a\n", "block", args{"content": "UseDNS no", "before": "z"}, "a\n" + block, ""},
		"after nothing":            {"f", "a\n", "block", args{"content": "x", "after": "z"}, "a\n", "matches after"},
		"a position without once":  {"f", "a\n", "append", args{"content": "x", "before": "a"}, "a\n", "need once=true"},

		"sshd's Match keeps its value": {
			"sshd_config", sshd, "replace",
			args{"pattern": "X11Forwarding", "content": "X11Forwarding no"},
			"X11Forwarding no\n" + match, "",
		},
		"sshd's Match is no place for a line": {
			"sshd_config", match, "replace",
			args{"pattern": "X11Forwarding", "content": "X11Forwarding no"},
			match, "only in a Match block",
		},
		"sshd's Match on request": {
			"sshd_config", sshd, "replace",
			args{"pattern": "X11", "content": "  X11Forwarding no", "after": "^Match"},
			"#X11Forwarding yes\nMatch User backup\n  X11Forwarding no\n", "",
		},
		"a line for sshd": {
			"sshd_config.d/a.conf", match, "append", args{"content": "UseDNS no", "once": true}, "UseDNS no\n" + match, "",
		},
		"a plain append for sshd": {"sshd_config", sshd, "append", args{"content": "UseDNS no\n"}, sshd, "once=true"},
		"a block leaves a Match":  {"sshd_config", match + block, "block", args{"content": "UseDNS no"}, block + match, ""},
		"a block with a Match": {
			"sshd_config", sshd, "block",
			args{"content": "# sftp\nMatch Group sftp"},
			sshd + "# BEGIN dominion\n# sftp\nMatch Group sftp\n# END dominion\n", "",
		},
		"a line stays out of a block": {
			"sshd_config", "# BEGIN a\n" + match + "# END a\n", "append",
			args{"content": "UseDNS no", "once": true},
			"UseDNS no\n# BEGIN a\n" + match + "# END a\n", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := tree(t)
			must(t, os.Mkdir(dir+"/sshd_config.d", 0o700))
			put(t, dir+"/"+c.file, c.old)
			c.args["path"] = "$D/" + c.file
			text, err := json.Marshal(c.args)
			must(t, err)
			for _, answer := range []string{`"changed":true`, `"changed":false`} {
				step{method: c.method, args: string(text), want: answer, err: c.err}.check(t, dir)
				if got := get(t, dir+"/"+c.file); got != c.want {
					t.Errorf("file = %q; want %q", got, c.want)
				}
			}
		})
	}
}

func TestReplaceCountsTheLinesThatItChanges(t *testing.T) {
	dir := tree(t)
	put(t, dir+"/f", "#x=1\nx=2\nx=3\n")
	steps(t, dir, step{method: "replace", args: `{"path":"$D/f","pattern":"x=","content":"x=3"}`, want: `"replaced":2`})
}

func TestWriteNamesTheFileBehindALinkAndSparesThoseOfTheSystem(t *testing.T) {
	dir := tree(t)
	for link, target := range map[string]string{"own": dir + "/real", "package": "/usr/none", "boot": "/run/none"} {
		must(t, os.Symlink(target, dir+"/"+link))
	}
	steps(t, dir,
		step{method: "write", args: `{"path":"$D/own","content":"x"}`, want: `/real"`},
		step{method: "write", args: `{"path":"$D/package","content":"x","dry_run":true}`, err: "belongs to a package"},
		step{method: "block", args: `{"path":"$D/boot","content":"x","dry_run":true}`, err: "at each boot"})
}
