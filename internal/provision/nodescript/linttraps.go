package nodescript

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// given lists the variables in every script's environment, and those that a shell sets itself.
var given = []string{
	"PATH", "STATE", "NODENAME", "VNFS", "ENABLED", "DEBUG", "GROUPNAME", "NODEID", "IPADDR", "STATEDIR", "VNFSMETHOD", "VNFSMASTER", "VNFSPREFIX",
	"NODEIP", "DOMINION_STATE",
	"IFS", "OPTIND", "OPTARG", "PPID", "PWD", "PS1", "PS2", "PS4", "LINENO", "RANDOM", "BASH_VERSION",
}

// nodeOnly lists programs that a node script should never run on the overlord.
var nodeOnly = []string{
	"reboot", "halt", "poweroff", "shutdown", "telinit", "kexec", "switch_root", "pivot_root", "mkswap", "swapon", "sfdisk", "modprobe", "insmod", "udhcpc", "getfile",
}

// shellLint looks for traps in one shell script.
type shellLint struct {
	path     string
	head     head
	commands []command
	set      map[string]bool // variables that something sets on the overlord
	printed  map[string]bool // variables that the output sets on the node
	sources  bool            // the script sources or evaluates code, which may set anything
	found    []Finding
	seen     map[Finding]bool
	fine     map[int]bool // lines with a comment lint:ok
}

// lintShell returns the findings of one script.
func lintShell(path, text string, h head) []Finding {
	read, err := readShell(text)
	if err != nil {
		return []Finding{{path, 0, TrapShell, err.Error()}}
	}
	s := &shellLint{
		path: path, head: h, commands: read.commands, fine: read.fine,
		set: make(map[string]bool), printed: make(map[string]bool), seen: make(map[Finding]bool),
	}
	if strings.Contains(text, "\r\n") {
		s.add(1, TrapShell, flawDOS)
	}
	for _, c := range s.commands {
		s.learn(c)
	}
	for _, c := range s.commands {
		s.command(c)
	}
	s.last()
	return s.found
}

func (s *shellLint) add(line int, trap Trap, text string) {
	f := Finding{s.path, line, trap, text}
	if !s.fine[line] && !s.seen[f] {
		s.seen[f] = true
		s.found = append(s.found, f)
	}
}

// learn records the variables that a command sets, on the overlord or on the node.
func (s *shellLint) learn(c command) {
	name := func(t word) string { return t.plain[:nameLen(t.plain)] }
	for _, t := range c.assigns {
		s.set[name(t)] = true
	}
	for _, t := range slices.Concat(c.words, c.here) {
		for _, e := range t.uses {
			if e.assigns {
				s.set[e.name] = true
			}
		}
	}
	switch c.name() {
	case "export", "readonly", "local", "read", "for", "declare", "typeset", "getopts":
		for _, t := range c.words[1:] {
			s.set[name(t)] = true
		}
	case ".", "source", "eval":
		s.sources = true
	}
	if !c.prints() {
		return
	}
	for _, t := range slices.Concat(c.words[1:], c.here) {
		for line := range strings.Lines(t.plain) {
			line = strings.TrimPrefix(strings.TrimLeft(line, " \t"), "export ")
			if n := nameLen(line); n > 0 && n < len(line) && line[n] == '=' {
				s.printed[line[:n]] = true
			}
		}
	}
}

// prints reports whether the command's arguments or here-document become part of the node's script.
func (c command) prints() bool {
	return (c.name() == "echo" || c.name() == "printf" || c.name() == "cat" && len(c.here) > 0) && len(c.targets) == 0 && !c.piped
}

// command checks one command.
func (s *shellLint) command(c command) {
	if slices.Contains(nodeOnly, c.name()) {
		s.add(c.line, TrapOverlord, c.name()+" runs on the overlord, not on the node; to run it on the node, print "+
			"the command instead")
	}
	for _, t := range c.targets {
		if to := t.plain; strings.HasPrefix(to, "/") && !strings.HasPrefix(to, "/dev/") && !strings.HasPrefix(to, "/tmp/") &&
			(c.name() == "echo" || c.name() == "printf" || c.name() == "cat") {
			s.add(t.line, TrapOverlord, "> "+strings.ReplaceAll(to, "\x00", "…")+" writes a file on the overlord, "+
				"not on the node; quote the > to write it on the node")
		}
	}
	for _, t := range slices.Concat(c.assigns, c.words, c.targets, c.here) {
		for _, e := range t.uses {
			s.use(c, e)
		}
	}
	if s.head.interpreter == fallbackSh {
		s.portable(c)
	}
}

// portable finds constructs that differ between implementations of sh.
func (s *shellLint) portable(c command) {
	switch c.name() {
	case "[", "test":
		for _, t := range c.words {
			if t.literal == "==" {
				s.add(t.line, TrapShell, "[ with == is understood by bash, not by every sh: use =, or configure bash as the shell")
			}
		}
	case "echo":
		for _, t := range c.words[1:] {
			if i := strings.IndexByte(t.plain, '\\'); i >= 0 && i+1 < len(t.plain) && strings.IndexByte("abcfnrtv0\\", t.plain[i+1]) >= 0 {
				s.add(t.line, TrapShell, "echo interprets "+t.plain[i:i+2]+" as an escape sequence in dash, but not "+
					"in bash; use printf or a here-document, or configure the shell that the script was written for")
				return
			}
		}
	}
}

// use checks an expansion that the overlord's shell performs.
func (s *shellLint) use(c command, e expansion) {
	switch {
	case e.command && c.prints():
		s.add(e.line, TrapOverlord, short(e.name)+" runs on the overlord while the script is generated; escape it "+
			"to run it on the node")
	case e.command, e.given, e.name == "":
	case nameLen(e.name) == 0: // $1, $? and the like
		if c.prints() && !c.inFunc {
			s.add(e.line, TrapUnset, "$"+e.name+" is expanded on the overlord; use \\$"+e.name+" to have it "+
				"expanded on the node")
		}
	case s.set[e.name] || slices.Contains(given, e.name) || strings.HasPrefix(e.name, labelPrefix):
	case s.printed[e.name]:
		s.add(e.line, TrapUnset, "$"+e.name+" is set only in the printed text, which runs on the node; "+
			"here, on the overlord, it is empty")
	case s.sources:
	case c.prints():
		s.add(e.line, TrapUnset, "$"+e.name+" is expanded on the overlord, where nothing sets it; use \\$"+
			e.name+" to have it expanded on the node")
	default:
		s.add(e.line, TrapUnset, "$"+e.name+" is not set in this script, and is not one of the variables that node "+
			"scripts receive")
	}
}

// short returns the beginning of a text, on one line.
func short(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > 40 {
		text = strings.ToValidUTF8(text[:40], "") + "…"
	}
	return text
}

// last checks the command that determines the script's exit status.
func (s *shellLint) last() {
	if len(s.commands) == 0 {
		return
	}
	c := s.commands[len(s.commands)-1]
	if c.inFunc {
		return // the script ends with a function definition
	}
	const but = "; a non-zero exit status aborts the assembly of the node's script"
	arg := ""
	if len(c.words) > 1 {
		arg = c.words[1].plain
	}
	switch name := c.name(); {
	case c.after == syntax.AndStmt:
		s.add(c.line, TrapStatus, "the last command follows &&: if the command before && fails, the script "+
			"exits with that status"+but+"; use if, or end with exit 0")
	case c.after == syntax.OrStmt:
	case name == "[" || name == "[[" || name == "test" || name == "false" || name == "grep" || name == "egrep" || name == "fgrep":
		s.add(c.line, TrapStatus, "the last command is "+name+", whose exit status becomes that of the script"+but)
	case (name == "exit" || name == "return") && strings.Trim(arg, "0") != "" && strings.Trim(arg, "0123456789") == "":
		s.add(c.line, TrapStatus, "the script ends with "+name+" "+arg+but)
	}
}
