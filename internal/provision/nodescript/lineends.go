package nodescript

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"strings"
)

// The formats of editors that break a script.
const (
	flawDOS   = `the script has DOS line endings (CR LF); convert it with: sed -i 's/\r$//' FILE`
	flawMac   = `the script's lines end in CR alone; convert it with: sed -i 's/\r/\n/g' FILE`
	flawBOM   = `the script begins with a byte-order mark, which hides its #! line; remove that with: sed -i '1s/^\xef\xbb\xbf//' FILE`
	flawUTF16 = `the script is saved as UTF-16; convert it with: iconv -f UTF-16 -t UTF-8 -o FILE FILE`
)

// textFlaw recognises an editor's format by the beginning of a script.
func textFlaw(start []byte) string {
	line, _, complete := bytes.Cut(start, []byte("\n"))
	switch {
	case bytes.HasPrefix(start, []byte("\xff\xfe")), bytes.HasPrefix(start, []byte("\xfe\xff")):
		return flawUTF16
	case bytes.IndexByte(start, 0) >= 0:
		return ""
	case bytes.HasPrefix(start, []byte("\xef\xbb\xbf")):
		return flawBOM
	case complete && bytes.HasSuffix(line, []byte("\r")):
		return flawDOS
	case bytes.IndexByte(line, '\r') >= 0:
		return flawMac
	}
	return ""
}

// lineEnding returns the line feeds that keep a script's last line apart from the next script's first. A
// backslash at the end would join the two, so an empty line follows it.
func lineEnding(output []byte) string {
	last, ended := bytes.CutSuffix(output, []byte("\n"))
	ending := ""
	if !ended && len(output) > 0 {
		ending = "\n"
	}
	if backslashes := len(last) - len(bytes.TrimRight(last, `\`)); backslashes%2 == 1 {
		ending += "\n"
	}
	return ending
}

// outputWarning describes line ends in a script's output that may break the node's script.
func outputWarning(r Rules, output []byte) string {
	switch {
	case bytes.Contains(output, []byte("\r\n")):
		return "the script's output has DOS line endings, and the node's shell treats the CR as part of each line"
	case r == Perceus193 && lineEnding(output) != "":
		return "the script's output does not end with a newline, so the next script's output continues on the same line"
	}
	return ""
}

// startProblem says why the overlord could not start a script, or returns "".
func startProblem(h head, text []byte) string {
	switch {
	case h.flaw != "":
		return h.flaw
	case h.interpreter == "" && h.binary && !bytes.HasPrefix(text, []byte("\x7fELF")):
		return "the file is neither a script nor a program"
	case h.interpreter == "":
		return ""
	case !isProgram(path.Join("/", h.interpreter)): // scripts run in /
		return fmt.Sprintf("the script's interpreter %q is missing", h.interpreter)
	case path.Base(h.interpreter) != "env" || strings.HasPrefix(h.argument, "-") || strings.Contains(h.argument, "/"):
		return ""
	}
	for dir := range strings.SplitSeq(scriptPath, ":") {
		if isProgram(path.Join(dir, h.argument)) {
			return ""
		}
	}
	return fmt.Sprintf("the script's interpreter %q is not in the PATH of node scripts, %s", h.argument, scriptPath)
}

func isProgram(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}
