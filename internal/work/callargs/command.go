package callargs

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"path/filepath"
	"strings"

	"dominion/blob"
	"dominion/module"
)

// MethodScript is the full name of the method that runs a script file.
const MethodScript = "command.script"

// MaxScript is the size limit of a script, in bytes.
const MaxScript = 16 << 20

// Options are the inputs that command.run, command.shell and command.script share.
type Options struct {
	Env   map[string]string `json:"env" doc:"environment variables, added to PATH, HOME, USER, LOGNAME, LANG and DOMINION_MACHINE" max:"1024" secret:"true"`
	Dir   string            `json:"dir" doc:"working directory; the default is the user's home, or / if that cannot be entered" pattern:"/.*" max:"4095"`
	User  string            `json:"user" doc:"user to run as, by name or uid; default: the agent's user" max:"256"`
	Stdin module.Bytes      `json:"stdin" doc:"the program's standard input" secret:"true"`
	Login bool              `json:"login" doc:"apply the user's limits and /etc/environment, as a login does"`
}

// ScriptIn is the input of command.script.
type ScriptIn struct {
	Name        string       `json:"name" doc:"the script's file name" required:"true" pattern:"[^/]+" max:"255"`
	Args        []string     `json:"args" doc:"its arguments" max:"8192"`
	Interpreter []string     `json:"interpreter" doc:"the interpreter, looked up in PATH, and its options" required:"true" min:"1" max:"64"`
	Digest      string       `json:"digest" doc:"digest of the script" required:"true" pattern:"sha256:[0-9a-f]{64}"`
	Size        int64        `json:"size" doc:"size of the script in bytes" required:"true" min:"1" max:"16777216"`
	Content     module.Bytes `json:"content" doc:"the script; if omitted, the machine fetches it from the overlord" secret:"true"`
	Options
}

// PrepareScript returns the arguments for a local file. interpreter may be empty. The error completes a sentence about
// the file.
func PrepareScript(file string, content []byte, interpreter string) (*ScriptIn, error) {
	first, _, _ := bytes.Cut(content, []byte("\n"))
	switch {
	case len(content) == 0:
		return nil, errors.New("is empty")
	case bytes.IndexByte(first, 0) >= 0:
		return nil, errors.New("is not a text file; to run a binary, use dominion copy, then dominion run")
	case bytes.HasSuffix(first, []byte("\r")):
		content = bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))
	}
	s := &ScriptIn{
		Name: strings.ToValidUTF8(filepath.Base(file), "_"), Interpreter: strings.Fields(interpreter),
		Digest: blob.Digest(sha256.Sum256(content)).String(), Size: int64(len(content)), Content: content,
	}
	if line, ok := strings.CutPrefix(string(first), "#!"); ok && len(s.Interpreter) == 0 {
		if s.Interpreter = strings.Fields(line); len(s.Interpreter) > 2 { // as in Linux, the rest is one argument
			s.Interpreter = []string{s.Interpreter[0], strings.Join(s.Interpreter[1:], " ")}
		}
	}
	if len(s.Interpreter) == 0 {
		usual := map[string]string{".py": "python3", ".pl": "perl", ".rb": "ruby", ".bash": "bash"}
		s.Interpreter = []string{cmp.Or(usual[strings.ToLower(filepath.Ext(file))], "/bin/sh")}
	}
	return s, nil
}
